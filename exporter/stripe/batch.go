package stripe

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// This file makes the requests to Stripe's meter event stream: one opens a session, and the others send batches with
// the session's token. Batches don't use the SDK: its v2 errors lack the HTTP status, it needs a client for each
// session, and its reflection costs more than all other work for a batch.

const (
	streamHost = sdk.MeterEventsURL
	streamPath = "/v2/billing/meter_event_stream"
)

// member is one item of a batch, with its event and a pointer to its outcome.
type member struct {
	item  *machine.Item
	event *payload.Event
	out   *exporter.Outcome
}

// encode returns the request body for the events of the batch.
func encode(batch []member) []byte {
	b := make([]byte, 0, len(batch)*288+16)
	b = append(b, `{"events":[`...)
	for i, m := range batch {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, `{"event_name":`...)
		b = appendJSON(b, m.event.Meter)
		b = append(b, `,"identifier":`...)
		b = appendJSON(b, m.item.Identifier())
		b = append(b, `,"payload":{`...)
		b = append(appendJSON(b, m.event.Keys.CustomerKey), ':')
		b = append(appendJSON(b, m.event.Customer), ',')
		b = append(appendJSON(b, m.event.Keys.ValueKey), ':')
		b = appendJSON(b, m.event.Value)
		b = appendDimensions(b, m.event.Dimensions)
		b = append(b, `},"timestamp":"`...)
		b = time.Unix(m.event.Timestamp, 0).UTC().AppendFormat(b, time.RFC3339)
		b = append(b, `"}`...)
	}
	return append(b, `]}`...)
}

// appendDimensions appends the dimensions sorted by key, so that the same batch always has the same bytes.
func appendDimensions(b []byte, dimensions map[string]string) []byte {
	for _, key := range slices.Sorted(maps.Keys(dimensions)) {
		b = append(appendJSON(append(b, ','), key), ':')
		b = appendJSON(b, dimensions[key])
	}
	return b
}

// appendJSON appends a JSON string. Nearly all are plain ASCII, which is only copied.
func appendJSON(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < 0x20 || c >= 0x7f || c == '"' || c == '\\' {
			quoted, _ := json.Marshal(s) // a string can always be marshalled
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

// batchKey returns the Idempotency-Key of a batch. Stripe's error reports may name this key instead of the event, so
// the key of a batch with a single event ends with that event's identifier.
//
// Once a request has succeeded, Stripe's v2 API ignores requests with the same key for 30 days, even if the response
// was lost and the events were dropped. So the hash includes each item's fencing token, which gives every later claim a
// new key. The events' identifiers are what prevents a second charge.
func batchKey(batch []member, body []byte) string {
	sum := sha256.New()
	sum.Write(body)
	tokens := make([]byte, 0, 8*len(batch))
	for _, m := range batch {
		tokens = binary.BigEndian.AppendUint64(tokens, uint64(m.item.Token))
	}
	sum.Write(tokens)
	key := "weir_batch_" + hex.EncodeToString(sum.Sum(nil))
	if len(batch) == 1 {
		key += "-" + batch[0].item.Identifier()
	}
	return key
}

func newPost(ctx context.Context, url, token, key string, body []byte) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Idempotency-Key", key)
	r.Header.Set("Stripe-Version", sdk.APIVersion)
	r.Header.Set("User-Agent", "weir")
	return r, nil
}

// readEmpty reads the response to a batch. It returns nil for success, which is an empty JSON object, and an *apiError
// if Stripe has refused the batch.
func readEmpty(response *http.Response) error {
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	var body struct {
		Error *struct{ Code, Type, Message string }
	}
	if err := json.Unmarshal(text, &body); err != nil {
		return fmt.Errorf("the body isn't JSON: %q", payload.Clip(text))
	}
	switch {
	case response.StatusCode < 400 && body.Error == nil && bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")):
		return nil
	case response.StatusCode >= 400 && body.Error != nil:
		return &apiError{body.Error.Type, body.Error.Code, body.Error.Message}
	}
	return errors.New("the body isn't a response of Stripe's")
}

// sessionExpired is the code of a 401 for an expired session.
const sessionExpired = "billing_meter_event_session_expired"

// sessions keeps the token of the current session. Stripe's tokens last 15 minutes.
//
// A token's lifetime is counted on this machine's clock, from just before the request for it. Stripe's expiry time
// isn't compared with this clock, since the two clocks may differ.
type sessions struct {
	e *Exporter

	mu      sync.Mutex // held during a request for a token: the other calls wait for it
	current string     // "" if there is none
	renew   time.Time  // when current needs to be replaced
}

// renewEarly is how long before its expiry a token is replaced, so that no token expires during a request.
const renewEarly = time.Minute

// token returns a valid token, or else Stripe's response to the failed request for one.
func (s *sessions) token(ctx context.Context) (string, *response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.e.now()
	if s.current != "" && now.Before(s.renew) {
		return s.current, nil
	}
	token, life, a := s.e.openSession(ctx)
	if !a.taken {
		return "", a
	}
	if a.live != (s.e.mode == payload.Live) {
		s.e.stopOnWrongMode(a)
		return "", a
	}
	s.current, s.renew = token, now.Add(max(life-renewEarly, life/2))
	return token, nil
}

func (s *sessions) drop(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == token {
		s.current = ""
	}
}

func (e *Exporter) openSession(ctx context.Context) (token string, life time.Duration, a *response) {
	a = e.ask(ctx, request{kind: opening}, func(ctx context.Context) (ack, error) {
		params := &sdk.V2BillingMeterEventSessionCreateParams{}
		e.api.SetAccount(params)
		made, err := e.api.V2BillingMeterEventSessions.Create(ctx, params)
		if err != nil {
			return ack{}, err
		}
		token, life = made.AuthenticationToken, made.ExpiresAt.Sub(made.Created)
		return ack{token != "" && life > 0, made.Livemode}, nil
	})
	return token, life, a
}

// checkStream tries to open a session. It returns Stripe's reason for refusing one, or "" if there is no such refusal.
// Nothing else about the stream can be checked without sending events.
func (e *Exporter) checkStream(ctx context.Context) string {
	if !e.cfg.Stream {
		return ""
	}
	_, _, a := e.openSession(ctx)
	if a.refusal == nil { // a session was opened, or the response wasn't Stripe's
		return ""
	}
	isOutage := a.status >= 500 || a.refusal.kind == "api_error"
	isBusy := a.status == http.StatusTooManyRequests || a.status == http.StatusConflict
	if isOutage || isBusy { // that says nothing about the account
		return ""
	}
	return a.detail()
}
