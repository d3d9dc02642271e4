package sandbox

import (
	"bytes"
	"net/http"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	v1 "github.com/weir-relay/weir/exporter/stripe/sandbox/internal/v1"
	v2 "github.com/weir-relay/weir/exporter/stripe/sandbox/internal/v2"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
)

// endpoint is one method and path of the sandbox's API, with the function that serves it.
type endpoint struct {
	version int   // 1 or 2
	class   class // which limit it counts towards

	// decode reads the events in the body, so that faults can match them. Nil if there are none.
	decode func(*wire.Call) *wire.Response

	// handle does the work. It runs once for each Idempotency-Key.
	handle func(*wire.Call) *wire.Response

	// session means that the call has a session's token instead of a key.
	session bool
}

// eventRoute returns the route by which the endpoint's events come.
func (e *endpoint) eventRoute() Route {
	if e.class == classStream {
		return RouteStream
	}
	return RouteSingle
}

const streamPath = "/v2/billing/meter_event_stream"

func (s *Sandbox) apiRoutes() http.Handler {
	mux := http.NewServeMux()
	for pattern, e := range map[string]endpoint{
		"POST /v1/billing/meter_events":            {version: 1, class: classMeterEvents, decode: v1.DecodeEvent, handle: v1.CreateEvent},
		"POST /v1/billing/meter_event_adjustments": {version: 1, handle: v1.CreateAdjustment},
		"POST /v1/billing/meters":                  {version: 1, handle: v1.CreateMeter},
		"GET /v1/billing/meters":                   {version: 1, handle: v1.ListMeters},
		"GET /v1/billing/meters/{id}":              {version: 1, handle: v1.GetMeter},
		"POST /v1/billing/meters/{id}":             {version: 1, handle: v1.UpdateMeter},
		"POST /v1/billing/meters/{id}/deactivate":  {version: 1, handle: v1.DeactivateMeter},
		"POST /v1/billing/meters/{id}/reactivate":  {version: 1, handle: v1.ReactivateMeter},

		"GET /v1/billing/meters/{id}/event_summaries": {version: 1, handle: v1.ListSummaries},

		"POST /v1/customers":     {version: 1, handle: v1.CreateCustomer},
		"GET /v1/customers/{id}": {version: 1, handle: v1.GetCustomer},
		"GET /v1/account":        {version: 1, handle: v1.GetAccount},

		"POST /v2/billing/meter_events":            {version: 2, class: classMeterEvents, decode: v2.DecodeEvent, handle: v2.CreateEvent},
		"POST /v2/billing/meter_event_adjustments": {version: 2, handle: v2.CreateAdjustment},
		"POST /v2/billing/meter_event_session":     {version: 2, handle: s.sessions.Create},
		"GET /v2/core/events":                      {version: 2, handle: v2.ListEvents},
		"GET /v2/core/events/{id}":                 {version: 2, handle: v2.GetEvent},

		"/": {version: 1, handle: unknownURL},
	} {
		s.route(mux, pattern, e)
	}
	for pattern, e := range invoicingEndpoints() {
		s.route(mux, pattern, e)
	}
	mux.Handle("/_sandbox/", s.adminRoutes())
	stream := s.streamRoutes()
	mux.Handle(streamPath, stream)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Host, "meter-events.") { // a client may map both hosts to one address
			stream.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func (s *Sandbox) streamRoutes() http.Handler {
	mux := http.NewServeMux()
	s.route(mux, "POST "+streamPath, endpoint{version: 2, class: classStream, decode: v2.DecodeStream, handle: v2.CreateStream, session: true})
	s.route(mux, "/", endpoint{version: 2, handle: unknownURL})
	return mux
}

func (s *Sandbox) route(mux *http.ServeMux, pattern string, e endpoint) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { s.serve(&e, w, r) })
}

func unknownURL(c *wire.Call) *wire.Response {
	r := wire.Invalid("", "", "Unrecognized request URL (%s: %s). The sandbox serves only Stripe's main endpoints for metering, subscriptions and invoices.", c.Request.Method, c.Request.URL.Path)
	r.Status = http.StatusNotFound
	return r
}

const maxBody = 4 << 20

// serve handles a request. THE ORDER MATTERS: down, early faults, body, key, note, faults before, refusals, limits,
// idempotency, work, faults after. Identifiers are noted before anything can refuse the request, so that the ledger
// knows every attempt. Limits come before idempotency, as at Stripe, so that a 429 is never replayed.
func (s *Sandbox) serve(e *endpoint, w http.ResponseWriter, r *http.Request) {
	c := &wire.Call{Request: r, Version: e.version, Number: s.number.Add(1), Arrived: time.Now(), Now: s.Now}
	if s.down.Load() {
		cut(w, true)
		return
	}
	if s.faults.Refuses(visible(c)) {
		cut(w, false)
		return
	}
	var body bytes.Buffer
	if n := r.ContentLength; n > 0 && n <= maxBody {
		body.Grow(int(n) + bytes.MinRead)
	}
	if _, err := body.ReadFrom(http.MaxBytesReader(w, r.Body, maxBody)); err != nil {
		c.Write(w, wire.Invalid("", "", "The request body could not be read: %v", err))
		return
	}
	c.Body = body.Bytes()

	a, refusal := s.authenticate(r, e.session)
	if e.decode != nil {
		if malformed := e.decode(c); refusal == nil {
			refusal = malformed
		}
	}
	if a != nil {
		c.World, c.Books = a.World, a.books
		if r.Method == http.MethodGet {
			a.reads.Add(1)
		}
		c.World.Note(c.Events, e.eventRoute(), c.Arrived)
	}
	plan := faulty{Plan: s.faults.Plan(visible(c)), call: c, w: w, closed: s.closed}
	if !plan.before() {
		return
	}
	response := plan.replacement() // delayed by before
	if response == nil {
		response = refusal
	}
	if response == nil {
		response = a.perform(e, c, plan)
	}
	plan.after(response)
}

// perform applies limits and idempotency, and does the work if they let it.
func (a *account) perform(e *endpoint, c *wire.Call, plan faulty) *wire.Response {
	if refusal := a.limiters.allow(e.class, c.Request.Header.Get("Stripe-Account") != "", c.Now()); refusal != nil {
		return refusal
	}
	if e.session && !c.World.Behaviour.StreamIdempotency {
		return a.work(e, c, plan)
	}
	key, instead := a.kept.begin(c)
	if instead != nil {
		return instead
	}
	response := a.work(e, c, plan)
	a.kept.finish(c, key, response)
	return response
}

// work handles the call, alone in its lane.
func (a *account) work(e *endpoint, c *wire.Call, plan faulty) *wire.Response {
	if e.class == classMeterEvents {
		leave, refusal := a.lanes.enter(c)
		if refusal != nil {
			return refusal
		}
		defer leave()
	}
	plan.wait(fault.Before)
	if plan.Fails(fault.Before) {
		return wire.Internal()
	}
	if e.class == classOther { // a cancellation has no time in the ledger, so invoices that are due must be counted before it
		a.books.At(c.Now(), nil)
	}
	response := e.handle(c)
	if e.class == classOther { // it may have created a meter
		a.catchUp(c.Now())
	}
	if a.responseTime > 0 {
		select {
		case <-time.After(a.responseTime):
		case <-plan.closed:
		}
	}
	plan.wait(fault.After)
	if plan.Fails(fault.After) && response.Status < 300 {
		return wire.Internal()
	}
	return response
}
