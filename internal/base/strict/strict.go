// Package strict reads JSON that decides what is billed.
//
// encoding/json guesses where a text can be read in two ways. Of two equal keys it takes the last. "VALUE" is "value" to
// it. It replaces whatever isn't UTF-8, and so makes one id of two. Here all of these are errors.
package strict

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"regexp"
)

// Unmarshal reads a text that is one JSON object, as json.Unmarshal does. Each key must be there once, and be one that
// into has, in the same case. An error is an *Error, or what a method UnmarshalJSON has returned.
func Unmarshal(text []byte, into any) error {
	return reworded(json.Unmarshal(text, into, json.RejectUnknownMembers(true)))
}

// Pick is Unmarshal for objects that may have other keys, too. It ignores those.
func Pick(text []byte, into any) error { return reworded(json.Unmarshal(text, into)) }

// Check returns what Unmarshal would say of a text, whatever its keys are.
func Check(text []byte) error {
	var value jsontext.Value
	return Pick(text, &value)
}

// AppendQuoted appends a text that is valid UTF-8 as a string of JSON.
func AppendQuoted(to []byte, text string) []byte {
	to, _ = jsontext.AppendQuote(to, text) // it fails only for other texts
	return to
}

// Error says what is wrong with a text.
type Error struct {
	Key     string // the key that is wrong, or whose value is; "" if it is the whole text
	Problem string // a sentence without its subject
	Unknown bool   // there is no such key
}

func (e *Error) Error() string {
	switch {
	case e.Key == "":
		return e.Problem
	case plain.MatchString(e.Key):
		return e.Key + " " + e.Problem
	}
	return fmt.Sprintf("the key %.60q %s", e.Key, e.Problem)
}

// plain matches keys that need no quotes.
var plain = regexp.MustCompile(`^[a-z][a-z0-9_]{0,59}$`)

// reworded words an error for the author of the text.
func reworded(err error) error {
	var syntax *jsontext.SyntacticError
	var meaning *json.SemanticError
	switch {
	case errors.As(err, &syntax) && errors.Is(err, jsontext.ErrDuplicateName):
		return &Error{Key: syntax.JSONPointer.LastToken(), Problem: "is there twice: keep one"}
	case errors.As(err, &syntax):
		return &Error{Problem: fmt.Sprintf("is not one JSON object: at byte %d: %v", syntax.ByteOffset+1, syntax.Err)}
	case !errors.As(err, &meaning):
		return err
	}
	key := meaning.JSONPointer.LastToken()
	var encoding base64.CorruptInputError
	switch {
	case errors.Is(meaning.Err, json.ErrUnknownName):
		return &Error{Key: key, Problem: "is not a known key", Unknown: true}
	case errors.As(meaning.Err, &encoding):
		return &Error{Key: key, Problem: "is not Base64"}
	case meaning.Err != nil:
		return meaning.Err
	}
	return &Error{Key: key, Problem: fmt.Sprintf("is %s: need %s", found(meaning.JSONKind), needed(meaning.GoType))}
}

func found(kind jsontext.Kind) string {
	switch kind {
	case jsontext.KindBeginObject:
		return "an object"
	case jsontext.KindBeginArray:
		return "an array"
	case jsontext.KindTrue, jsontext.KindFalse:
		return "a boolean"
	}
	return "a " + kind.String()
}

func needed(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Struct, reflect.Map:
		return "an object"
	case reflect.Bool:
		return "a boolean"
	case reflect.Int, reflect.Int64:
		return "a whole number"
	}
	return "a string"
}
