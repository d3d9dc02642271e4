package ingest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sorted"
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

// request holds the events of a request.
type request struct {
	meters  map[string]*Meter
	routes  []Route
	count   int      // of the events that were read
	events  []*entry // of the valid ones
	refused []Refusal
	done    chan error // gets the result of their transaction
}

// entry is a valid event's usage of one meter.
type entry struct {
	usage.Event
	of    *request
	place int       // its index in the request
	other *identity // nil if it has only one: see identity.go
}

// refuse lists the entry's event once. The entries of an event follow each other.
func (e *entry) refuse(why string) {
	if n := len(e.of.refused); n == 0 || e.of.refused[n-1].Index != e.place {
		e.of.refused = append(e.of.refused, Refusal{Index: e.place, ID: e.ID, Error: why})
	}
}

func (r *request) add(event *cloudEvent, err error) {
	var entries []*entry
	if err == nil {
		entries, err = r.entries(event)
	}
	if err != nil {
		r.refused = append(r.refused, Refusal{Index: r.count, ID: event.ID, Error: err.Error()})
	}
	r.events = append(r.events, entries...)
	r.count++
}

// routesOf returns the routes of the meters that take a type of events.
func (r *request) routesOf(kind string) (found []Route) {
	for _, route := range r.routes {
		if route.Meter == kind || route.Type == kind {
			found = append(found, route)
		}
	}
	named := slices.ContainsFunc(found, func(route Route) bool { return route.Meter == kind })
	if found == nil || !named && r.meters[kind] != nil {
		found = append(found, Route{Meter: kind})
	}
	return found
}

// entries returns an event's usage of each meter that takes it. It returns none if one of them can't read the event.
func (r *request) entries(event *cloudEvent) (all []*entry, err error) {
	if err := event.validate(); err != nil {
		return nil, err
	}
	for _, route := range r.routesOf(event.Type) {
		if passes, err := route.passes(event); err != nil {
			return nil, err
		} else if !passes {
			continue
		}
		own := *event
		if route.Meter != event.Type {
			own.Type = route.Meter
			own.Source = sourceFor(event.Source, route.Meter)
			own.other.source = sourceFor(event.other.source, route.Meter)
		}
		e := &entry{of: r, place: r.count}
		if e.Event, err = own.usage(r.meters); err != nil && route.Meter != event.Type {
			return nil, fmt.Errorf("meter %s: %w", route.Meter, err)
		} else if err != nil {
			return nil, err
		}
		if own.other != (identity{source: e.Source, id: e.ID}) && own.other.storable() {
			e.other = new(own.other)
		}
		all = append(all, e)
	}
	return all, nil
}

// limit refuses the events of all but some tenants.
func (r *request) limit(tenants []string) {
	r.events = slices.DeleteFunc(r.events, func(e *entry) bool {
		foreign := !slices.Contains(tenants, e.TenantKey)
		if foreign {
			e.refuse("subject is a tenant whose usage this token may not record")
		}
		return foreign
	})
}

// requestError is a request that it wouldn't help to repeat, with the status and the body of its response.
type requestError struct {
	status  int
	Message string    `json:"error"`
	Refused []Refusal `json:"refused,omitempty"` // if only these events are refused
}

func (e *requestError) Error() string { return e.Message }

func refuse(status int, format string, args ...any) error {
	return &requestError{status: status, Message: fmt.Sprintf(format, args...)}
}

// read reads a request in one of the three content modes of CloudEvents. Plain JSON is an event or a batch,
// as for OpenMeter. It may hold most events.
func read(r *http.Request, most int, meters map[string]*Meter, routes ...Route) (*request, error) {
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
	all := &request{meters: meters, routes: routes}
	switch {
	case kind == "application/cloudevents-batch+json", plain && list:
		var events []json.RawMessage // each is read strictly: a bad one doesn't stop the others
		if err := json.Unmarshal(body, &events); err != nil || !list {
			return nil, refuse(http.StatusBadRequest, "the request is not a JSON array")
		}
		if len(events) > most {
			return nil, refuse(http.StatusRequestEntityTooLarge, "the request has %d events: send up to %d", len(events), most)
		}
		for _, text := range events {
			all.add(structured(text))
		}
	case kind == "application/cloudevents+json", plain:
		all.add(structured(body))
	default:
		all.add(fromHeaders(r.Header, body))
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
	for header, given := range sorted.Map(h) {
		name, attribute := strings.CutPrefix(strings.ToLower(header), "ce-")
		switch {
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
