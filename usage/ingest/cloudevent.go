package ingest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/usage"
)

// cloudEvent is an event in the JSON format of CloudEvents 1.0. weir ignores extensions.
//
// The official SDK parses this too, but panics at {"specversion":"1.0","data_base64":5}, and ignores the rest of an
// event after an empty key, data included. So only the tests use it, as a client.
type cloudEvent struct {
	SpecVersion     string          `json:"specversion"`
	ID              string          `json:"id"`
	Source          string          `json:"source"`
	Type            string          `json:"type"`
	Subject         string          `json:"subject"`
	Time            string          `json:"time"`
	DataContentType string          `json:"datacontenttype"`
	Data            json.RawMessage `json:"data"`
	DataBase64      []byte          `json:"data_base64"`

	Extensions map[string]json.RawMessage `json:",embed"`
}

// attributes are the names above. An extension whose name differs only in case is meant as one of them.
var attributes = []string{"specversion", "id", "source", "type", "subject", "time", "datacontenttype", "data", "data_base64"}

// usage returns the usage that the event reports: subject is the tenant, type the meter.
func (c *cloudEvent) usage() (usage.Event, error) {
	for _, required := range []struct{ name, value, means string }{
		{"id", c.ID, ""},
		{"source", c.Source, ""},
		{"type", c.Type, ": it names the meter"},
		{"subject", c.Subject, ": it names the tenant"},
	} {
		switch {
		case required.value == "":
			return usage.Event{}, fmt.Errorf("%s is missing%s", required.name, required.means)
		case strings.ContainsRune(required.value, utf8.RuneError):
			return usage.Event{}, fmt.Errorf("%s has lost a character: send it in UTF-8", required.name)
		}
	}
	if c.SpecVersion != "1.0" {
		return usage.Event{}, fmt.Errorf("specversion is %.20q: weir reads 1.0", c.SpecVersion)
	}
	e, err := c.data()
	if err != nil {
		return usage.Event{}, err
	}
	e.TenantKey, e.Meter, e.Source, e.ID = c.Subject, c.Type, c.Source, c.ID
	if c.Time != "" {
		if e.At, err = time.Parse(time.RFC3339, c.Time); err != nil {
			return usage.Event{}, fmt.Errorf("time is %.40q: write it as in 2026-03-01T14:03:07Z", c.Time)
		}
	}
	return e, reworded(e.Validate())
}

// data reads the value, the dimensions and the key of an event. Other keys are refused: one of them may be meant as the
// value.
func (c *cloudEvent) data() (e usage.Event, err error) {
	text := bytes.TrimSpace(c.Data)
	if c.DataBase64 != nil {
		if text != nil {
			return e, errors.New("has both data and data_base64")
		}
		text = c.DataBase64
	}
	if len(text) == 0 || string(text) == "null" {
		return e, nil
	}
	if !isJSON(c.DataContentType) {
		return e, fmt.Errorf("datacontenttype is %.60q: weir reads JSON", c.DataContentType)
	}
	var known struct {
		Value      json.RawMessage `json:"value,omitempty"`
		Dimensions json.RawMessage `json:"dimensions,omitempty"`
		Key        json.RawMessage `json:"key,omitempty"`
	}
	if err = strict.Unmarshal(text, &known); err == nil {
		if text, err = json.Marshal(known); err == nil {
			err = strict.Unmarshal(text, &e)
		}
	}
	var wrong *strict.Error
	switch {
	case errors.As(err, &wrong) && wrong.Unknown:
		return e, fmt.Errorf("data has the key %.60q: weir reads value, dimensions and key", wrong.Key)
	case errors.As(err, &wrong):
		return e, fmt.Errorf("data: %w", wrong)
	}
	return e, err
}

// isJSON reports whether a media type is JSON. "" means that it is.
func isJSON(mediaType string) bool {
	kind, _, err := mime.ParseMediaType(mediaType)
	return mediaType == "" || err == nil && (kind == "application/json" || kind == "text/json" || strings.HasSuffix(kind, "+json"))
}

// reworded names the field of an error as CloudEvents does.
func reworded(err error) error {
	var field *usage.FieldError
	if !errors.As(err, &field) {
		return err
	}
	name := field.Field
	if attribute := map[string]string{"tenant_key": "subject", "meter": "type", "at": "time", "event_id": "id"}[name]; attribute != "" {
		name = attribute
	}
	return &usage.FieldError{Field: name, Problem: field.Problem}
}
