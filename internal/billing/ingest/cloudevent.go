package ingest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/times"
	"github.com/weir-relay/weir/usage"
)

// cloudEvent is an event in the JSON format of CloudEvents 1.0. weir reads no extensions.
//
// The official SDK parses this too, but panics at {"specversion":"1.0","data_base64":5}, and ignores the rest of an
// event after an empty key, data included. So only the tests use it, as a client.
type cloudEvent struct {
	SpecVersion     string          `json:"specversion"`
	ID              string          `json:"id"`
	Source          string          `json:"source"`
	Type            string          `json:"type"`
	Subject         string          `json:"subject"`
	Time            *string         `json:"time"` // nil: it happens now
	DataContentType string          `json:"datacontenttype"`
	Data            json.RawMessage `json:"data"`
	DataBase64      []byte          `json:"data_base64"`

	Extensions map[string]json.RawMessage `json:",embed"`

	other identity // how the event is identified if its client encodes headers in the other way: see identity.go
}

// attributes are the names above. An extension whose name differs only in case is meant as one of them.
var attributes = []string{"specversion", "id", "source", "type", "subject", "time", "datacontenttype", "data", "data_base64"}

// validate checks the attributes that every event needs.
func (c *cloudEvent) validate() error {
	for _, required := range []struct{ name, value, means string }{
		{"id", c.ID, ""},
		{"source", c.Source, ""},
		{"type", c.Type, ": it names the meter"},
		{"subject", c.Subject, ": it names the tenant"},
	} {
		switch {
		case required.value == "":
			return fmt.Errorf("%s is missing%s", required.name, required.means)
		case strings.ContainsRune(required.value, utf8.RuneError):
			return fmt.Errorf("%s has an invalid character: send it in UTF-8", required.name)
		}
	}
	if c.SpecVersion != "1.0" {
		return fmt.Errorf("specversion is %.20q: weir reads 1.0", c.SpecVersion)
	}
	return nil
}

// usage returns the usage that the event reports: subject is the tenant, type the meter.
func (c *cloudEvent) usage(meters map[string]*Meter) (usage.Event, error) {
	m := meters[c.Type]
	e, err := c.data(m)
	if err == nil {
		err = c.misplaced(e, m)
	}
	if err != nil {
		return usage.Event{}, err
	}
	e.TenantKey, e.Meter, e.Source, e.ID = c.Subject, c.Type, c.Source, c.ID
	if c.Time != nil {
		if e.At, err = (&times.Reader{Strict: true}).Read(*c.Time); err != nil || e.At.IsZero() { // the zero time would stand for now
			return usage.Event{}, fmt.Errorf("time is %.40q: %w", *c.Time, times.ErrForm)
		}
	}
	var rules *usage.Rules
	if m != nil {
		rules = &m.Rules
	}
	return e, reworded(e.Billable(rules, time.Now()))
}

// misplaced refuses an extension that may be meant as a field of e. Ignoring it would bill a default in its place.
func (c *cloudEvent) misplaced(e usage.Event, m *Meter) error {
	counted := m != nil && (m.Aggregate == "count" || m.Aggregate == "unique") // a missing value changes nothing
	for name := range sorted.Map(c.Extensions) {
		var place string
		switch lower := strings.ToLower(name); {
		case lower == "value", lower == "dimensions", lower == "key" && e.Key == "" && m == nil:
			place = "data." + lower
		case e.Value == "" && !counted && (lower == "quantity" || lower == "amount" || lower == "count" || name == c.Type):
			place = "data.value"
		case c.Time == nil && (lower == "at" || lower == "timestamp"):
			place = "time"
		case m != nil && slices.Contains(m.Dimensions, name) && e.Dimensions[name] == "":
			place = "data.dimensions." + name
		default:
			continue
		}
		return fmt.Errorf("has the attribute %.60q, which weir doesn't read: send it as %s", name, place)
	}
	return nil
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
	names := map[string]string{"tenant_key": "subject", "meter": "type", "at": "time", "event_id": "id"}
	return &usage.FieldError{Field: cmp.Or(names[field.Field], field.Field), Problem: field.Problem}
}
