// Package v2 implements the endpoints under /v2/, including the stream's. They take and return JSON.
package v2

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

type event struct {
	EventName  string            `json:"event_name"`
	Identifier string            `json:"identifier"`
	Payload    map[string]string `json:"payload"`
	Timestamp  *time.Time        `json:"timestamp"`
}

func (e *event) incoming() metering.Incoming {
	in := metering.Incoming{EventName: e.EventName, Identifier: e.Identifier}
	for k, v := range e.Payload {
		in.Payload = append(in.Payload, metering.Field{Key: k, Value: v})
	}
	slices.SortFunc(in.Payload, func(a, b metering.Field) int { return strings.Compare(a.Key, b.Key) })
	if e.Timestamp != nil {
		in.Timestamp, in.Stamped = e.Timestamp.Unix(), true
	}
	return in
}

// DecodeEvent reads the event of POST /v2/billing/meter_events.
func DecodeEvent(c *wire.Call) *wire.Response {
	var e event
	if refusal := readJSON(c, &e); refusal != nil {
		return refusal
	}
	c.Events = []metering.Incoming{e.incoming()}
	return wire.Problem(c.Events[0].Check())
}

// CreateEvent serves POST /v2/billing/meter_events.
func CreateEvent(c *wire.Call) *wire.Response {
	e, p := c.World.Submit(&c.Events[0], c.Arrived, c.Now())
	if p == nil {
		return &wire.Response{Status: http.StatusOK, Event: e, Keep: true}
	}
	code := p.Code // as in error reports
	switch code {
	case metering.CodeInvalidValue, metering.CodeTooManyDigits:
		code = "payload_invalid_value"
	case metering.CodeNoCustomer:
		code = "payload_no_customer_defined"
	case metering.CodeNoValue:
		code = "payload_no_value_defined"
	}
	return wire.Refuse(http.StatusBadRequest, "false", wire.Error{Code: code, Message: p.Message})
}

// CreateAdjustment serves POST /v2/billing/meter_event_adjustments.
func CreateAdjustment(c *wire.Call) *wire.Response {
	var in struct {
		Cancel    wire.Cancelled `json:"cancel"`
		EventName string         `json:"event_name"`
		Type      string         `json:"type"`
	}
	if refusal := readJSON(c, &in); refusal != nil {
		return refusal
	}
	return c.Adjust(wire.Adjustment{EventName: in.EventName, Type: in.Type, Cancel: in.Cancel})
}

func readJSON(c *wire.Call, into any) *wire.Response {
	err := wire.Decode(bytes.NewReader(c.Body), into)
	if err == nil {
		return nil
	}
	if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		param, _, _ := strings.Cut(kind.Field, ".")
		return wire.Invalid(param, "", "Invalid %s: expected %s, received %s", kind.Field, kind.Type, kind.Value)
	}
	if _, name, ok := strings.Cut(err.Error(), "unknown field "); ok { // encoding/json has no type for it
		return wire.Unknown(strings.Trim(name, `"`))
	}
	return wire.Invalid("", "", "Invalid JSON: %v", err)
}

const maxBatch = 100

// DecodeStream reads the events of POST /v2/billing/meter_event_stream. It only checks the size of the batch.
func DecodeStream(c *wire.Call) *wire.Response {
	var in struct {
		Events []event `json:"events"`
	}
	if refusal := readJSON(c, &in); refusal != nil {
		return refusal
	}
	switch n := len(in.Events); {
	case n == 0:
		return wire.Missing("events")
	case n > maxBatch:
		return wire.Invalid("events", "", "Invalid array: at most %d events are allowed in one request; received %d.", maxBatch, n)
	}
	c.Events = make([]metering.Incoming, len(in.Events))
	for i := range in.Events {
		c.Events[i] = in.Events[i].incoming()
	}
	return nil
}

// CreateStream serves POST /v2/billing/meter_event_stream. It returns 200 and {} for every well-formed batch; problems
// with its events only appear in error reports.
func CreateStream(c *wire.Call) *wire.Response {
	if c.World.Behaviour.StreamRejectsBatch {
		for i := range c.Events {
			if p := c.Events[i].Check(); p != nil {
				return wire.Problem(p)
			}
		}
	}
	if c.World.Behaviour.ReportsNameRequests {
		for i := range c.Events {
			c.Events[i].Request = c.Request.Header.Get("Idempotency-Key")
		}
	}
	c.World.Stream(c.Events, c.Arrived, c.Now())
	return wire.Object(struct{}{})
}

const sessionLife = 15 * time.Minute

// Sessions holds the tokens for the stream.
type Sessions struct {
	mu     sync.Mutex
	tokens map[string]session
}

type session struct {
	scope   metering.Scope
	expires time.Time // by the sandbox's clock
}

// Clear ends all sessions.
func (s *Sessions) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tokens = nil
}

// Open returns a new token, and removes expired ones.
func (s *Sessions) Open(scope metering.Scope, now time.Time) (token string, expires time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tokens == nil {
		s.tokens = map[string]session{}
	}
	maps.DeleteFunc(s.tokens, func(_ string, old session) bool { return now.After(old.expires.Add(time.Hour)) })
	token, expires = scope.Prefix("token")+rand.Text(), now.Add(sessionLife)
	s.tokens[token] = session{scope, expires}
	return token, expires
}

// Scope returns the account and mode of a token.
func (s *Sessions) Scope(token string, now time.Time) (metering.Scope, *wire.Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	opened, ok := s.tokens[token]
	if !ok || !now.Before(opened.expires) {
		return metering.Scope{}, wire.Refuse(http.StatusUnauthorized, "", wire.Error{
			Type: "temporary_session_expired", Code: "billing_meter_event_session_expired",
			Message: "The temporary session token has expired or is unknown. Create another meter event session.",
		})
	}
	return opened.scope, nil
}

// Create serves POST /v2/billing/meter_event_session.
func (s *Sessions) Create(c *wire.Call) *wire.Response {
	if c.World.Behaviour.StreamLiveOnly && !c.World.Live {
		refusal := wire.Invalid("", "", "Meter event sessions are available in live mode only.")
		refusal.Keep = true
		return refusal
	}
	now := c.Now()
	token, expires := s.Open(c.World.Scope, now)
	return wire.Object(struct {
		Object              string `json:"object"`
		ID                  string `json:"id"`
		AuthenticationToken string `json:"authentication_token"`
		Created             string `json:"created"`
		ExpiresAt           string `json:"expires_at"`
		Livemode            bool   `json:"livemode"`
	}{
		"v2.billing.meter_event_session", c.World.Prefix("bmes") + rand.Text(), token,
		now.UTC().Format(wire.TimeV2), expires.UTC().Format(wire.TimeV2), c.World.Live,
	})
}
