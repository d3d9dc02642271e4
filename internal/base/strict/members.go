package strict

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"strings"
)

// Members reads objects whose keys aren't known in advance. Its zero value is ready, and reuses its memory.
type Members struct{ decoder jsontext.Decoder }

// Each calls visit for each member of a text that is one object without spaces around it. It passes a string without
// its quotes, and any other value as it is written. An error is an *Error, or that of visit.
func (m *Members) Each(text []byte, visit func(name, value string, isString bool) error) error {
	wrong := func() error {
		var object map[string]jsontext.Value
		return cmp.Or(Unmarshal(text, &object), error(&Error{Problem: "is not one JSON object"}))
	}
	d := &m.decoder
	d.Reset(bytes.NewBuffer(text))
	if begin, err := d.ReadToken(); err != nil || begin.Kind() != jsontext.KindBeginObject {
		return wrong()
	}
	copied := string(text) // most names and values are parts of it
	read := func() (part string, isString bool, err error) {
		value, err := d.ReadValue()
		if err != nil {
			return "", false, err
		}
		end := int(d.InputOffset())
		switch part = copied[end-len(value) : end]; {
		case part[0] != '"':
			return part, false, nil
		case !strings.Contains(part, `\`):
			return part[1 : len(part)-1], true, nil
		}
		value, err = jsontext.AppendUnquote(nil, value)
		return string(value), true, err
	}
	for d.PeekKind() != jsontext.KindEndObject {
		name, _, err := read()
		if err != nil {
			return wrong()
		}
		value, isString, err := read()
		if err != nil {
			return wrong()
		}
		if err := visit(name, value, isString); err != nil {
			return err
		}
	}
	if _, err := d.ReadToken(); err != nil || d.InputOffset() != int64(len(text)) {
		return wrong()
	}
	return nil
}
