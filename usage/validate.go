package usage

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// Validate checks what the schema would refuse, so that a bad event costs neither a round trip nor the transaction. The
// error is a *FieldError.
func (e Event) Validate() error {
	for _, t := range []struct {
		field    string
		value    string
		min, max int // bytes
	}{
		{"tenant_key", e.TenantKey, 1, 255},
		{"meter", e.Meter, 1, 100},
		{"key", e.Key, 0, 255},
		{"event_id", e.ID, 0, 255},
		{"source", e.Source, 0, 255},
	} {
		switch {
		case len(t.value) < t.min:
			return &FieldError{t.field, "must not be empty"}
		case len(t.value) > t.max:
			return &FieldError{t.field, fmt.Sprintf("has %d bytes, at most %d fit", len(t.value), t.max)}
		case !storable(t.value):
			return &FieldError{t.field, "is not valid UTF-8, or has a zero byte"}
		}
	}
	if problem := checkValue(e.Value); problem != "" {
		return &FieldError{"value", problem}
	}
	if !e.At.IsZero() && (e.At.Before(earliest) || !e.At.Before(latest)) {
		return &FieldError{"at", fmt.Sprintf("is %s: need a time from 2000 to 2199", e.At.Format(time.RFC3339))}
	}
	return checkDimensions(e.Dimensions)
}

// The schema takes what happened between these.
var (
	earliest = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	latest   = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
)

// storable reports whether Postgres can store a text.
func storable(text string) bool { return utf8.ValidString(text) && !strings.Contains(text, "\x00") }

// checkValue returns what is wrong with a value, or "".
func checkValue(value string) string {
	n, ok := parseNumber(value)
	switch {
	case value == "", value == Null:
		return ""
	case !ok:
		return fmt.Sprintf("is %.40q: need a decimal number such as 12.5", value)
	}
	if n.scale() > mostDecimals {
		return fmt.Sprintf("has %d decimals, at most %d fit: round it", n.scale(), mostDecimals)
	}
	if before, _ := n.rounded().digits(); before > 30 {
		return fmt.Sprintf("has %d digits before the point, at most 30 fit", before)
	}
	return ""
}

// checkDimensions measures the object as Postgres writes jsonb, with a space after each colon and comma.
func checkDimensions(all map[string]string) error {
	const most = 800
	size := 0
	for name, value := range all {
		if !storable(name) || !storable(value) {
			return &FieldError{"dimensions", fmt.Sprintf("has %q, which is not valid UTF-8, or has a zero byte", name)}
		}
		size += quoted(name) + len(": ") + quoted(value) + len(", ")
	}
	if size > most {
		return &FieldError{"dimensions", fmt.Sprintf("has %d bytes as JSON, at most %d fit", size, most)}
	}
	return nil
}

// quoted returns the length of a text as Postgres writes it in JSON.
func quoted(text string) int {
	size := len(text) + len(`""`)
	for i := range len(text) {
		switch c := text[i]; {
		case c >= ' ' && c != '"' && c != '\\':
		case strings.IndexByte("\"\\\b\f\n\r\t", c) >= 0:
			size += len(`\n`) - 1
		default:
			size += len(`\u0001`) - 1
		}
	}
	return size
}
