package sandbox

import (
	"hash/maphash"
	"net/http"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// kept holds the sandbox's responses by Idempotency-Key, for one account and mode.
type kept struct {
	window time.Duration
	born   time.Time // of the sandbox's clock
	seeds  [2]maphash.Seed

	mu        sync.Mutex // guards everything below
	saved     map[fingerprint]saved
	responses map[fingerprint]wire.Response // for those in saved without an event
	prunedAt  time.Time
}

// fingerprint is a 128-bit hash of a key: millions of strings would take too much memory.
type fingerprint struct{ a, b uint64 }

// saved is the state of a key. For a successful event it holds the event, which is rendered again; other responses are
// in kept.responses, so that saved stays small.
type saved struct {
	params  uint64 // hash of path, query and body
	number  uint64 // of the first request
	event   *metering.Event
	at      int32 // seconds since kept.born
	pending bool  // still in progress
}

func newKept(window time.Duration, now time.Time) kept {
	return kept{
		window: window, born: now, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		saved: map[fingerprint]saved{}, responses: map[fingerprint]wire.Response{}, prunedAt: now,
	}
}

// begin checks the call's Idempotency-Key. It returns a response to send instead, or the key for finish.
func (k *kept) begin(c *wire.Call) (fingerprint, *wire.Response) {
	if c.Request.Method != http.MethodPost || k.window < 0 {
		return fingerprint{}, nil
	}
	c.IdempotencyKey = c.Request.Header.Get("Idempotency-Key")
	if c.IdempotencyKey == "" {
		return fingerprint{}, nil
	}
	if len(c.IdempotencyKey) > 255 {
		return fingerprint{}, wire.Invalid("", "", "Idempotency keys can be at most 255 characters long; this one has %d.", len(c.IdempotencyKey))
	}
	key := fingerprint{maphash.String(k.seeds[0], c.IdempotencyKey), maphash.String(k.seeds[1], c.IdempotencyKey)}
	params, now := k.paramsHash(c), c.Now()

	k.mu.Lock()
	defer k.mu.Unlock()
	k.prune(now)
	s, ok := k.saved[key]
	switch {
	case !ok || !s.pending && k.age(s, now) >= k.window:
		k.saved[key] = saved{at: int32(now.Sub(k.born) / time.Second), params: params, number: c.Number, pending: true}
		return key, nil
	case s.params != params:
		return fingerprint{}, wire.Refuse(http.StatusBadRequest, "false", wire.Error{
			Type: wire.TypeIdempotency, Message: "Keys for idempotent requests can only be used with the same parameters they were first used with. " +
				"Try using a key other than '" + c.IdempotencyKey + "' if you meant to execute a different request.",
		})
	case s.pending:
		return fingerprint{}, wire.Refuse(http.StatusConflict, "true", wire.Error{
			Type: wire.TypeIdempotency, Code: "idempotency_key_in_use",
			Message: "There is currently another in-progress request using this Idempotent Key: " + c.IdempotencyKey + ". Please try again later.",
		})
	}
	replay := wire.Response{Status: http.StatusOK, Event: s.event}
	if s.event == nil {
		replay = k.responses[key]
	}
	replay.Replayed, replay.Original = true, s.number
	return fingerprint{}, &replay
}

// finish saves the response, or frees the key if Stripe would execute a repeated call. v1 saves the response of every
// executed call, errors included; v2 only saves successes.
func (k *kept) finish(c *wire.Call, key fingerprint, r *wire.Response) {
	if key == (fingerprint{}) {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !r.Keep || (c.Version == 2 && r.Status >= 400) {
		delete(k.saved, key)
		return
	}
	s := k.saved[key]
	s.pending = false
	if s.event = r.Event; r.Event == nil {
		k.responses[key] = *r
	}
	k.saved[key] = s
}

func (k *kept) paramsHash(c *wire.Call) uint64 {
	var h maphash.Hash
	h.SetSeed(k.seeds[0])
	h.WriteString(c.Request.URL.Path)
	h.WriteByte('?')
	h.WriteString(c.Request.URL.RawQuery)
	h.WriteByte('\n')
	h.Write(c.Body)
	return h.Sum64()
}

// prune removes old keys, at most once an hour by the sandbox's clock. The caller holds mu.
func (k *kept) prune(now time.Time) {
	if now.Sub(k.prunedAt) < time.Hour {
		return
	}
	k.prunedAt = now
	for key, s := range k.saved {
		if !s.pending && k.age(s, now) >= k.window {
			delete(k.saved, key)
			delete(k.responses, key)
		}
	}
}

func (k *kept) age(s saved, now time.Time) time.Duration {
	return now.Sub(k.born) - time.Duration(s.at)*time.Second
}
