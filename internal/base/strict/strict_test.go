package strict

import (
	"encoding/json"
	"errors"
	"testing"
)

// What encoding/json guesses at is an error that names the key.
func TestUnmarshal(t *testing.T) {
	type object struct {
		Value string          `json:"value"`
		Data  []byte          `json:"data"`
		Inner json.RawMessage `json:"inner"`
	}
	for text, want := range map[string]string{
		`{"value":"1","inner":{"a":[{"value":"2"}]}}`: "",
		`{"value":"\ud83d\ude00"}`:                    "",
		`{"value":"1","value":"2"}`:                   "value is there twice: keep one",
		`{"inner":{"a":[{"b":1,"b":1}]}}`:             "b is there twice: keep one",
		`{"VALUE":"1"}`:                               `the key "VALUE" is not a known key`,
		`{"other":1}`:                                 "other is not a known key",
		"{\"value\":\"\xe9\"}":                        "is not one JSON object: at byte 11: invalid UTF-8",
		"{\"\xe9\":1}":                                "is not one JSON object: at byte 3: invalid UTF-8",
		`{"value":"\ud83d"}`:                          "is not one JSON object: at byte 11: invalid surrogate pair `\\ud83d\"}` in string",
		`{"inner":{"a":"\ude00"}}`:                    "is not one JSON object: at byte 16: invalid surrogate pair `\\ude00\"}}` in string",
		`{"value":"1"}{}`:                             "is not one JSON object: at byte 14: invalid character '{' after top-level value",
		``:                                            "is not one JSON object: at byte 1: unexpected EOF",
		`{"value":1}`:                                 "value is a number: need a string",
		`{"value":[]}`:                                "value is an array: need a string",
		`{"data":"!"}`:                                "data is not Base64",
		`"text"`:                                      "is a string: need an object",
	} {
		said := ""
		err := Unmarshal([]byte(text), &object{})
		if err != nil {
			said = err.Error()
		}
		if said != want {
			t.Errorf("%s:\nwant %q\n got %q", text, want, said)
		}
		var wrong *Error
		if free := Pick([]byte(text), &object{}); (free == nil) != (err == nil || errors.As(err, &wrong) && wrong.Unknown) {
			t.Errorf("%s: Pick says %v", text, free)
		}
	}
}

// Pick ignores a key in another case, too: it isn't the one that is asked for.
func TestPickIsExact(t *testing.T) {
	var got struct {
		Value string `json:"value"`
	}
	if err := Pick([]byte(`{"value":"1","VALUE":"1000"}`), &got); err != nil || got.Value != "1" {
		t.Errorf("got %+v, %v", got, err)
	}
}
