package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/strict"
)

// Validate finds what the database would refuse, so that a bad item neither costs a round trip nor aborts the
// transaction. The error is a *FieldError. It misses only extreme payloads, which Postgres then refuses: those that
// exceed 1 MiB only with the spaces that jsonb adds, numbers such as 1e99999, and thousands of nested levels.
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
		if problem := strict.Flaw(t.value); problem != "" {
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

// maxPayload limits the payload's JSON, in bytes. Postgres measures jsonb's text form, which has a space after each
// colon and comma.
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
	case bytes.Contains(payload, []byte(`\u0000`)) && nul.Match(payload): // the regexp alone is slow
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
