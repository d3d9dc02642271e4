package outbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/internal/base/strict"
)

// Validate checks what the schema would refuse, so that a bad item costs neither a round trip nor the transaction. The
// error is a *FieldError. Only absurd payloads are left to Postgres: those that exceed 1 MiB only with jsonb's spaces,
// numbers such as 1e99999, and thousands of nested levels.
func (it Item) Validate() error {
	_, err := it.withDefaults().check()
	return err
}

// check validates an item that has its defaults, and returns its payload as JSON.
func (it Item) check() (json.RawMessage, error) {
	texts := []struct {
		field    string
		value    string
		min, max int // characters
	}{
		{"tenant_key", it.TenantKey, 1, 255},
		{"subject_kind", it.SubjectKind, 1, 63},
		{"subject_ref", it.SubjectRef, 1, 1024},
		{"exporter", it.Exporter, 1, 63},
		{"destination_account", it.DestinationAccount, 0, 255},
		{"mode", it.Mode, 1, 63},
		{"mapping_version", it.MappingVersion, 1, 63},
		{"order_key", it.OrderKey, 0, 255},
		{"source", it.Source, 0, 255},
		{"traceparent", it.Traceparent, 0, 255},
		{"quarantine_reason", it.QuarantineReason, 0, 63},
	}
	for _, t := range texts {
		length := utf8.RuneCountInString(t.value)
		if length < t.min {
			return nil, &FieldError{t.field, "must not be empty"}
		}
		if length > t.max {
			return nil, &FieldError{t.field, fmt.Sprintf("has %d characters, at most %d fit", length, t.max)}
		}
		if problem := flaw(t.value); problem != "" {
			return nil, &FieldError{t.field, problem}
		}
	}
	if !isWord(it.Exporter) {
		return nil, &FieldError{"exporter", fmt.Sprintf("is %q: use a to z, 0 to 9 and _, and begin with a letter", it.Exporter)}
	}
	if it.Mode != "live" && it.Mode != "test" {
		return nil, &FieldError{"mode", fmt.Sprintf("is %q: use live or test", it.Mode)}
	}
	if it.QuarantineReason != "" && !isWord(it.QuarantineReason) {
		return nil, &FieldError{"quarantine_reason", fmt.Sprintf("is %q: use a to z, 0 to 9 and _, and begin with a letter", it.QuarantineReason)}
	}
	text, err := it.payload()
	if err != nil || it.Exporter != "stripe" || it.QuarantineReason != "" {
		return text, err
	}
	if p := payload.Check(it.SubjectKind, text); p != nil {
		return nil, &FieldError{"payload", "can't be sent: " + p.Detail}
	}
	return text, nil
}

// maxPayload limits the payload's JSON. Postgres measures it as it writes jsonb, with a space after each colon and
// comma.
const maxPayload = 1 << 20

// payload returns the payload as JSON that jsonb accepts.
func (it Item) payload() (json.RawMessage, error) {
	payload, err := json.Marshal(it.Payload)
	var number *json.UnsupportedValueError
	switch {
	case errors.As(err, &number):
		return nil, &FieldError{"payload", "holds " + number.Str + ", which is not a JSON number: leave the item out, or correct the value"}
	case err != nil:
		return nil, &FieldError{"payload", err.Error()}
	case len(payload) > maxPayload:
		return nil, &FieldError{"payload", fmt.Sprintf("has %d bytes, at most %d fit", len(payload), maxPayload)}
	case payload[0] != '{':
		return nil, &FieldError{"payload", "is not a JSON object"}
	case nul.Match(payload):
		return nil, &FieldError{"payload", `holds \u0000, which jsonb can't store`}
	}
	if err := strict.Check(payload); err != nil {
		return nil, &FieldError{"payload", "can't be sent: " + err.Error()}
	}
	return payload, nil
}

// nul matches the escape of U+0000, the one character of JSON that jsonb can't store.
var nul = regexp.MustCompile(`(^|[^\\])(\\\\)*\\u0000`)

// isWord reports whether s matches ^[a-z][a-z0-9_]*$.
func isWord(s string) bool {
	for i, r := range s {
		letter := 'a' <= r && r <= 'z'
		inner := '0' <= r && r <= '9' || r == '_'
		if !letter && (i == 0 || !inner) {
			return false
		}
	}
	return s != ""
}

// hidden lists the characters that no text of an item may contain: controls, formats and others that are invisible,
// spaces other than U+0020, and U+FFFD, which replaces a character that a decoder has lost. They could make two items
// of names that look the same, or one item of two names.
//
// weir.flaw() in the schema has the same list. It is spelled out so that no release of Unicode changes it.
var hidden = &unicode.RangeTable{
	R16: []unicode.Range16{
		{0x0000, 0x001f, 1}, {0x007f, 0x00a0, 1}, {0x00ad, 0x00ad, 1}, {0x034f, 0x034f, 1}, {0x0600, 0x0605, 1},
		{0x061c, 0x061c, 1}, {0x06dd, 0x06dd, 1}, {0x070f, 0x070f, 1}, {0x0890, 0x0891, 1}, {0x08e2, 0x08e2, 1},
		{0x115f, 0x1160, 1}, {0x1680, 0x1680, 1}, {0x17b4, 0x17b5, 1}, {0x180b, 0x180f, 1}, {0x2000, 0x200f, 1},
		{0x2028, 0x202f, 1}, {0x205f, 0x206f, 1}, {0x2800, 0x2800, 1}, {0x3000, 0x3000, 1}, {0x3164, 0x3164, 1},
		{0xfe00, 0xfe0f, 1}, {0xfeff, 0xfeff, 1}, {0xffa0, 0xffa0, 1}, {0xfff0, 0xffff, 1},
	},
	R32: []unicode.Range32{
		{0x110bd, 0x110bd, 1}, {0x110cd, 0x110cd, 1}, {0x13430, 0x1343f, 1}, {0x1bca0, 0x1bca3, 1},
		{0x1d173, 0x1d17a, 1}, {0xe0000, 0xe0fff, 1},
	},
	LatinOffset: 3,
}

// flaw returns why text can't name anything, or "".
func flaw(text string) string {
	if !utf8.ValidString(text) {
		return "is not valid UTF-8"
	}
	characters := 0
	for _, r := range text {
		characters++
		if unicode.Is(hidden, r) {
			return fmt.Sprintf("holds %U at character %d, which can't be seen or told from another", r, characters)
		}
	}
	switch {
	case strings.HasPrefix(text, " "):
		return "begins with a space"
	case strings.HasSuffix(text, " "):
		return "ends with a space"
	case !norm.NFC.IsNormalString(text):
		return "isn't in Unicode normal form C"
	}
	return ""
}
