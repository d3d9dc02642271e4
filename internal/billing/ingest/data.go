package ingest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/usage"
)

// This file reads the value, the dimensions and the key in an event's data.

// Meter says how the events of a meter are read, and which of them it can bill.
type Meter struct {
	usage.Rules
	// ValueField is the field of data that holds the value, or for unique the key, as in tokens or $.usage.tokens. With
	// "", data has weir's own form.
	ValueField string
}

// fields is data in weir's own form.
type fields struct {
	Value      json.RawMessage `json:"value,omitempty"`
	Dimensions json.RawMessage `json:"dimensions,omitempty"`
	Key        json.RawMessage `json:"key,omitempty"`
}

// content returns the event's data as JSON.
func (c *cloudEvent) content() ([]byte, error) {
	text := bytes.TrimSpace(c.Data)
	if c.DataBase64 != nil {
		if text != nil {
			return nil, errors.New("has both data and data_base64")
		}
		text = c.DataBase64
	}
	if len(text) == 0 || string(text) == "null" {
		text = []byte("{}")
	} else if !isJSON(c.DataContentType) {
		return nil, fmt.Errorf("datacontenttype is %.60q: weir reads JSON", c.DataContentType)
	}
	return text, nil
}

// data reads the data of an event whose meter is m, or nil if that isn't known. A key that weir doesn't read is refused
// if it may be meant as the value: so unless the meter names that field, or only counts events.
func (c *cloudEvent) data(m *Meter) (e usage.Event, err error) {
	text, err := c.content()
	if err != nil {
		return e, err
	}
	var known fields
	if m != nil && (m.ValueField != "" || m.Aggregate == "count") {
		known, err = m.pick(text)
	} else {
		err = strict.Unmarshal(text, &known)
	}
	if err == nil {
		if text, err = json.Marshal(known); err == nil {
			err = strict.Unmarshal(text, &e)
		}
	}
	var wrong *strict.Error
	switch {
	case errors.As(err, &wrong) && wrong.Unknown:
		return e, fmt.Errorf("data has the key %.60q: weir reads value, dimensions and key, or the field that the meter's value_field names", wrong.Key)
	case errors.As(err, &wrong):
		return e, fmt.Errorf("data: %w", wrong)
	}
	return e, err
}

// pick finds the meter's fields in data of any form.
func (m *Meter) pick(text []byte) (f fields, err error) {
	var data, dimensions map[string]json.RawMessage
	if err := strict.Unmarshal(text, &data); err != nil {
		return f, err
	}
	if m.ValueField == "" {
		err = strict.Pick(text, &f)
	} else {
		f, err = m.quantity(data)
	}
	if err != nil {
		return f, err
	}
	if f.Dimensions != nil && strict.Unmarshal(f.Dimensions, &dimensions) != nil {
		return f, &usage.FieldError{Field: "dimensions", Problem: "is not an object"}
	}
	if dimensions == nil {
		dimensions = map[string]json.RawMessage{}
	}
	for _, name := range m.Dimensions {
		value, nested := lookUp(data, name), lookUp(data, "dimensions."+name)
		switch {
		case value != nil && nested != nil && !bytes.Equal(value, nested):
			return f, fmt.Errorf("data has %q both inside and outside of data.dimensions, with different values: keep "+
				"one", name)
		case value != nil:
			dimensions[name] = value
		case nested != nil:
			dimensions[name] = nested
		}
	}
	f.Dimensions, err = json.Marshal(dimensions)
	return f, err
}

// quantity reads the field that the meter names.
func (m *Meter) quantity(data map[string]json.RawMessage) (fields, error) {
	path := strings.TrimPrefix(m.ValueField, "$.")
	switch value := lookUp(data, path); {
	case value == nil && m.Aggregate != "unique" && isNull(data, path):
		return fields{Value: json.RawMessage("null")}, nil
	case value == nil || string(value) == `""`:
		return fields{}, fmt.Errorf("data.%s is missing or empty: it is the meter's value_field. To ignore events "+
			"without it, give the meter the setting filter: [%[1]s!=]", path)
	case m.Aggregate != "unique":
		return fields{Value: rounded(value)}, nil
	case whole.Match(value):
		return fields{Key: fmt.Appendf(nil, `"%s"`, value)}, nil
	default:
		return fields{Key: value}, nil
	}
}

// lookUp returns the value at a path whose steps are separated by points, or nil if there is none or it is null.
func lookUp(object map[string]json.RawMessage, path string) json.RawMessage {
	if value, found := object[path]; found && string(value) != "null" {
		return value
	}
	first, rest, deeper := strings.Cut(path, ".")
	var inner map[string]json.RawMessage
	if !deeper || json.Unmarshal(object[first], &inner) != nil {
		return nil
	}
	return lookUp(inner, rest)
}

// isNull reports whether the value at such a path is an explicit null.
func isNull(object map[string]json.RawMessage, path string) bool {
	first, rest, deeper := strings.Cut(path, ".")
	var inner map[string]json.RawMessage
	return string(object[path]) == "null" || deeper && json.Unmarshal(object[first], &inner) == nil && isNull(inner, rest)
}

var (
	whole = regexp.MustCompile(`^-?[0-9]+$`)
	// float matches a fraction as programs write a float64.
	float = regexp.MustCompile(`^-?[0-9]{1,20}(\.[0-9]{1,40})?([eE]-[0-9]{1,3})?$`)
)

// rounded cuts a JSON number to the 20 decimals that weir stores. A computed cost such as 1.3500000000000001e-05 has
// more, far below the 12 that are billed.
func rounded(value json.RawMessage) json.RawMessage {
	if !float.Match(value) || whole.Match(value) {
		return value
	}
	exact, _ := new(big.Rat).SetString(string(value))
	return json.RawMessage(strings.TrimSuffix(strings.TrimRight(exact.FloatString(20), "0"), "."))
}
