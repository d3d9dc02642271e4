package ingest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/usage"
)

// This file reads the events in an HTTP request.

// Refusal is an event of a request that isn't recorded.
type Refusal struct {
	Index int    `json:"index"` // in the request
	ID    string `json:"id,omitempty"`
	Error string `json:"error"`
}

// request holds the events of a request. places are their indexes in it, since invalid ones are missing.
type request struct {
	events  []usage.Event
	places  []int
	refused []Refusal
}

func (r *request) add(index int, event *cloudEvent, err error) {
	var e usage.Event
	if err == nil {
		e, err = event.usage()
	}
	if err != nil {
		r.refused = append(r.refused, Refusal{index, event.ID, err.Error()})
		return
	}
	r.events, r.places = append(r.events, e), append(r.places, index)
}

// limit refuses the events of all but some tenants.
func (r *request) limit(tenants []string) {
	events, places := r.events, r.places
	r.events, r.places = nil, nil
	for i, e := range events {
		if slices.Contains(tenants, e.TenantKey) {
			r.events, r.places = append(r.events, e), append(r.places, places[i])
		} else {
			r.refused = append(r.refused, Refusal{places[i], e.ID, "subject is a tenant whose usage this token may not record"})
		}
	}
}

// requestError is a request that can't be read at all, with its status.
type requestError struct {
	status int
	error
}

func refuse(status int, format string, args ...any) error {
	return &requestError{status, fmt.Errorf(format, args...)}
}

// read reads a request in one of the three content modes of CloudEvents. It may hold most events.
func read(r *http.Request, most int) (*request, error) {
	kind, parameters, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if charset := strings.ToLower(parameters["charset"]); err == nil && charset != "" && charset != "utf-8" && charset != "us-ascii" {
		return nil, refuse(http.StatusUnsupportedMediaType, "the charset is %.20q: use UTF-8", charset)
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, refuse(http.StatusUnsupportedMediaType, "the content is encoded as %.20q: send it as it is", encoding)
	}
	binary := r.Header.Get("Ce-Specversion") != ""
	if !binary && kind != "application/cloudevents+json" && kind != "application/cloudevents-batch+json" {
		return nil, refuse(http.StatusUnsupportedMediaType, "the Content-Type is %.60q: use application/cloudevents+json, application/cloudevents-batch+json, or the headers of an event, ce-id and so on", kind)
	}
	body, err := io.ReadAll(r.Body)
	var large *http.MaxBytesError
	if errors.As(err, &large) {
		return nil, refuse(http.StatusRequestEntityTooLarge, "the request is larger than %d bytes: send fewer events", large.Limit)
	}
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "the request ended early")
	}
	all := &request{}
	switch {
	case kind == "application/cloudevents-batch+json":
		var events []json.RawMessage // each is read strictly: a bad one doesn't stop the others
		if err := json.Unmarshal(body, &events); err != nil {
			return nil, refuse(http.StatusBadRequest, "the request is not a JSON array")
		}
		if len(events) > most {
			return nil, refuse(http.StatusRequestEntityTooLarge, "the request has %d events: send up to %d", len(events), most)
		}
		for i, text := range events {
			event, err := structured(text)
			all.add(i, event, err)
		}
	case kind == "application/cloudevents+json":
		event, err := structured(body)
		all.add(0, event, err)
	default:
		event, err := fromHeaders(r.Header, body)
		all.add(0, event, err)
	}
	return all, nil
}

// structured reads an event in JSON format.
func structured(text []byte) (*cloudEvent, error) {
	event := &cloudEvent{}
	if err := strict.Pick(text, event); err != nil {
		return event, err
	}
	for name := range event.Extensions {
		if known := strings.ToLower(name); slices.Contains(attributes, known) {
			return event, fmt.Errorf("has the attribute %q: write %s", name, known)
		}
	}
	return event, nil
}

// escaped matches what a backslash protects in a quoted header.
var escaped = regexp.MustCompile(`\\(.)`)

// fromHeaders reads an event in binary mode: its attributes are headers, and the body is its data.
func fromHeaders(h http.Header, body []byte) (*cloudEvent, error) {
	event := &cloudEvent{DataContentType: h.Get("Content-Type"), Data: body}
	for _, attribute := range []struct {
		name  string
		value *string
	}{
		{"specversion", &event.SpecVersion}, {"id", &event.ID}, {"source", &event.Source}, {"type", &event.Type},
		{"subject", &event.Subject}, {"time", &event.Time},
	} {
		given := h.Values("ce-" + attribute.name)
		if len(given) > 1 {
			return event, fmt.Errorf("the header ce-%s is there %d times", attribute.name, len(given))
		}
		if len(given) == 0 {
			continue
		}
		text := given[0]
		if quoted := len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"'; quoted {
			text = escaped.ReplaceAllString(text[1:len(text)-1], "$1")
		}
		value, err := url.PathUnescape(text)
		if err != nil {
			return event, fmt.Errorf("the header ce-%s has a %% that encodes no byte", attribute.name)
		}
		*attribute.value = value
	}
	return event, nil
}
