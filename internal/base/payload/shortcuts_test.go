package payload

import (
	"encoding/json"
	"reflect"
	"testing"
)

// What is read without a decoder is read as the decoder would.
func FuzzShortcuts(f *testing.F) {
	for _, seed := range []string{
		`{"meter": "tokens", "value": "5"}`, `{"a": "1", "a": "2"}`, `{"": ""}`, `{"a": "b", }`, `{"a": "b"} x`, `{"a": "b"`,
		`{"a": "\", "b": "c"}`, `{"a": "\u0041"}`, "{\"a\": \"\xff\"}", `"a": "b"}`, `{}`,
		`"a"`, `"a"b"`, `"`, `"\n"`, `120`, `"120"`, `"012"`, `0`, `-1`, `1e2`, `"1 "`, `999999999999999`, `1000000000000000`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var fields Fields
		if got := parseFlat(text); got != nil && (json.Unmarshal(text, &fields) != nil || !reflect.DeepEqual(got, fields)) {
			t.Errorf("fields of %s: got %s, want %s", text, got, fields)
		}
		var word string
		err := json.Unmarshal(text, &word)
		if got, isText := unquote(text); got != word || isText != (err == nil) {
			t.Errorf("text of %s: got %q, want %q, %v", text, got, word, err)
		}
		if got, is := wholeNumber(text); is {
			spaced := Fields{"value": append([]byte(" "), text...)} // that takes the decoder
			if want, problem := spaced.Value(); got != want {
				t.Errorf("value of %s: got %s, want %q, %v", text, got, want, problem)
			}
		}
	})
}
