package sanitize

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// JSON returns v as a line of JSON, with escapes for the characters that could move a terminal's cursor or reorder text.
func JSON(v any) ([]byte, error) {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil || !bytes.ContainsFunc(text.Bytes(), hidden) {
		return text.Bytes(), err
	}
	var out []byte
	for _, r := range text.String() {
		if !hidden(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return out, nil
}

func hidden(r rune) bool { return r > '~' && unicode.In(r, unicode.Cc, unicode.Cf) }
