package payload

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Fields holds the fields of an item's payload, by name. Names match exactly; with a struct, encoding/json would ignore
// their case.
type Fields map[string]json.RawMessage

// Adjustment is the subject_kind of items that cancel an event.
const Adjustment = "adjustment"

// windowKind is the subject_kind of the items that weir makes of raw usage.
const windowKind = "window"

// Max is the maximum size of a new item's payload, in bytes: a thousand times what an event needs.
const Max = 1 << 20

// Parse reads the fields of a payload.
func Parse(payload []byte) (Fields, *Problem) {
	if f := parseFlat(payload); f != nil {
		return f, nil
	}
	var f Fields
	if err := json.Unmarshal(payload, &f); err != nil || f == nil {
		return nil, Problemf("payload_invalid", "payload is not a JSON object")
	}
	return f, nil
}

// parseFlat reads the usual payload without a decoder: plain strings, spaced as Postgres writes them, as in
// {"meter": "tokens", "value": "5"}. It returns nil for any other.
func parseFlat(payload []byte) Fields {
	rest, more := bytes.CutPrefix(bytes.Clone(payload), []byte("{"))
	f := Fields{}
	for more {
		n := plainString(rest)
		if n == 0 || !bytes.HasPrefix(rest[n:], []byte(": ")) {
			return nil
		}
		name := string(rest[1 : n-1])
		rest = rest[n+len(": "):]
		n = plainString(rest)
		if n == 0 {
			return nil
		}
		f[name] = rest[:n:n]
		if string(rest[n:]) == "}" {
			return f
		}
		rest, more = bytes.CutPrefix(rest[n:], []byte(", "))
	}
	return nil
}

// plainString returns the length of the JSON string at the start of a text, with its quotes. It returns 0 unless that
// is printable ASCII without escapes.
func plainString(text []byte) int {
	if len(text) == 0 || text[0] != '"' {
		return 0
	}
	for i, c := range text[1:] {
		if c == '"' {
			return i + 2
		}
		if c < ' ' || c > '~' || c == '\\' {
			break
		}
	}
	return 0
}

// Get returns the field, or nil if it is absent or null.
func (f Fields) Get(name string) json.RawMessage {
	if raw := f[name]; string(raw) != "null" {
		return raw
	}
	return nil
}

// Word returns a field that is a string, and false if there is none.
func (f Fields) Word(name string) (string, bool) {
	raw := f.Get(name)
	if raw == nil {
		return "", false
	}
	return unquote(raw)
}

// unquote returns the text of a JSON string, and false for any other value. Most need no decoder.
func unquote(raw json.RawMessage) (string, bool) {
	if n := plainString(raw); n > 0 && n == len(raw) {
		return string(raw[1 : n-1]), true
	}
	var s string
	err := json.Unmarshal(raw, &s)
	return s, err == nil
}

// needs says what a field that is missing should hold.
var needs = map[string]string{
	"customer":  "set it to the id of Stripe's customer, as in cus_Q1",
	"meter":     "set it to the meter's event_name, or name a feature instead",
	"value":     "set it to a number, or a string that holds one",
	"timestamp": "set it to the time of the usage, as in 2026-03-01T12:00:00Z",
	"feature":   "set it to the name of a feature, or name a meter instead",
	"cancel":    "set it to the identifier of the event to cancel",
	"original":  "set it to the identifier of the event to correct, or leave it out",
}

// known are the fields with a meaning. Others are for people, unless one is a misspelt known field.
var known = []string{"attribution", "cancel", "customer", "dimensions", "feature", "meter", "original", "original_state",
	"period_start", "received_at", "timestamp", "value"}

// lacks returns the problem of a missing or empty field. It names other fields that may be misspelt.
func (f Fields) lacks(name, how string) *Problem {
	var others []string
	for other := range f {
		if Key(other) && len(other) <= 40 && !slices.Contains(known, other) {
			others = append(others, other)
		}
	}
	slices.Sort(others)
	detail := name + " is " + how + ": " + needs[name]
	if len(others) > 0 {
		detail += "; did you name it " + strings.Join(others[:min(len(others), 3)], ", ") + "?"
	}
	return &Problem{"no_" + name, detail}
}

// Text returns a required string, which must be short and printable.
func (f Fields) Text(name string) (string, *Problem) {
	raw := f.Get(name)
	if raw == nil {
		return "", f.lacks(name, "missing")
	}
	s, isText := unquote(raw)
	if !isText {
		return "", Problemf(name+"_invalid", "%s is not a string: %s", name, Clip(raw))
	}
	if s == "" {
		return "", f.lacks(name, "empty")
	}
	if !Short(s) {
		return "", Problemf(name+"_invalid",
			"%s has spaces around it, control characters, or more than %d characters", name, MaxText)
	}
	return s, nil
}

// LastSecond is the end of the year 9999.
const LastSecond = 253402300799

// local matches a time without a zone.
var local = regexp.MustCompile(`^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?$`)

// instant matches the times that the schema accepts too. Package time accepts more, such as 7:00, 12:00:00,5 or +24:00.
var instant = regexp.MustCompile(`^[0-9]{4}-[0-9]{2}-[0-9]{2}T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](\.[0-9]+)?(Z|[-+]([01][0-9]|2[0-3]):[0-5][0-9])$`)

// Time returns a required time in Unix seconds. It reads RFC 3339, and integers as Unix seconds.
func (f Fields) Time(name string) (int64, *Problem) {
	raw := f.Get(name)
	if raw == nil {
		return 0, f.lacks(name, "missing")
	}
	var seconds int64
	if !bytes.HasPrefix(raw, []byte(`"`)) && json.Unmarshal(raw, &seconds) == nil {
		if seconds < 0 || seconds > LastSecond {
			return 0, Problemf(name+"_invalid", "%s %d is outside the years 1970 to 9999: write whole seconds, not milliseconds", name, seconds)
		}
		return seconds, nil
	}
	if s, isText := unquote(raw); isText {
		var t time.Time
		if instant.MatchString(s) && t.UnmarshalText([]byte(s)) == nil && t.Unix() >= 0 {
			return t.Unix(), nil
		}
		if local.MatchString(s) {
			return 0, Problemf(name+"_invalid", "%s names no time zone: %s: end it in Z, or in an offset such as +01:00", name, Clip(raw))
		}
	}
	return 0, Problemf(name+"_invalid", "%s is neither RFC 3339, as in 2026-03-01T12:00:00Z, nor whole Unix seconds: %s", name, Clip(raw))
}
