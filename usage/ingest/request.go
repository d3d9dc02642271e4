package ingest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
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
	others  map[int]identity // by place: see identity.go
}

func (r *request) add(index int, event *cloudEvent, err error, meters map[string]*Meter) {
	var e usage.Event
	if err == nil {
		e, err = event.usage(meters)
	}
	if err != nil {
		r.refused = append(r.refused, Refusal{index, event.ID, err.Error()})
		return
	}
	r.events, r.places = append(r.events, e), append(r.places, index)
	if event.other != (identity{e.Source, e.ID}) && event.other.storable() {
		r.others[index] = event.other
	}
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

// requestError is a request that it wouldn't help to repeat, with its status.
type requestError struct {
	status  int
	refused []Refusal // if only these events are refused
	error
}

func refuse(status int, format string, args ...any) error {
	return &requestError{status: status, error: fmt.Errorf(format, args...)}
}

// read reads a request in one of the three content modes of CloudEvents. Plain JSON is an event or a batch,
// as for OpenMeter. It may hold most events.
func read(r *http.Request, most int, meters map[string]*Meter) (*request, error) {
	kind, parameters, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if charset := strings.ToLower(parameters["charset"]); err == nil && charset != "" && charset != "utf-8" && charset != "us-ascii" {
		return nil, refuse(http.StatusUnsupportedMediaType, "the charset is %.20q: use UTF-8", charset)
	}
	binary := r.Header.Get("Ce-Specversion") != ""
	if !binary && kind != "application/json" && kind != "application/cloudevents+json" && kind != "application/cloudevents-batch+json" {
		return nil, refuse(http.StatusUnsupportedMediaType, "the Content-Type is %.60q: use application/cloudevents+json, application/cloudevents-batch+json, application/json, or the headers of an event, ce-id and so on", kind)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, unreadable(err)
	}
	body = bytes.TrimPrefix(body, []byte("\ufeff"))
	list := bytes.HasPrefix(bytes.TrimSpace(body), []byte("["))
	plain := !binary && kind == "application/json"
	all := &request{others: map[int]identity{}}
	switch {
	case kind == "application/cloudevents-batch+json", plain && list:
		var events []json.RawMessage // each is read strictly: a bad one doesn't stop the others
		if err := json.Unmarshal(body, &events); err != nil || !list {
			return nil, refuse(http.StatusBadRequest, "the request is not a JSON array")
		}
		if len(events) > most {
			return nil, refuse(http.StatusRequestEntityTooLarge, "the request has %d events: send up to %d", len(events), most)
		}
		for i, text := range events {
			event, err := structured(text)
			all.add(i, event, err, meters)
		}
	case kind == "application/cloudevents+json", plain:
		event, err := structured(body)
		all.add(0, event, err, meters)
	default:
		event, err := fromHeaders(r.Header, body)
		all.add(0, event, err, meters)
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
	event.other = identity{decoded(event.Source), decoded(event.ID)}
	return event, nil
}

// fromHeaders reads an event in binary mode: its attributes are headers, and the body is its data.
func fromHeaders(h http.Header, body []byte) (*cloudEvent, error) {
	event := &cloudEvent{DataContentType: h.Get("Content-Type"), Data: body, Extensions: map[string]json.RawMessage{}}
	event.other = identity{h.Get("Ce-Source"), h.Get("Ce-Id")}
	var at string
	known := map[string]*string{
		"specversion": &event.SpecVersion, "id": &event.ID, "source": &event.Source, "type": &event.Type,
		"subject": &event.Subject, "time": &at,
	}
	for _, header := range slices.Sorted(maps.Keys(h)) {
		name, attribute := strings.CutPrefix(strings.ToLower(header), "ce-")
		switch given := h[header]; {
		case !attribute:
		case known[name] == nil:
			event.Extensions[name] = nil
		case len(given) > 1:
			return event, fmt.Errorf("the header ce-%s is there %d times", name, len(given))
		default:
			*known[name] = decoded(given[0])
		}
	}
	if len(h.Values("Ce-Time")) > 0 {
		event.Time = &at
	}
	return event, nil
}
