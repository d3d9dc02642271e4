package stripe

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// Stream sends events over Stripe's meter event stream, in batches of up to 100.
//
// Stripe accepts a batch before it validates it. So here, Accepted only means that Stripe has received the event. If
// Stripe can't bill an event, it may name the event in an error report later, or drop it silently. Only the reconciler
// confirms events, by comparing Stripe's sums with weir's. Stream therefore checks as much as possible before it sends,
// including the account's meters.
//
// Batches may overtake each other, so a customer's events may arrive out of order. That doesn't matter for meters that
// sum.
//
// Cancellations are still sent as single calls, and so are the retries of items that were first sent that way.
type Stream struct {
	heldConnection
	heldSums

	e       *Exporter
	limits  exporter.Limits
	session sessions
	pace    *rate.Limiter // limits all requests, including those for halves of refused batches

	refusesAll atomic.Pointer[blanketRefusal] // the latest; nil if there was none
}

var _ interface {
	exporter.Placed
	exporter.Scoped
	exporter.Clocked
	exporter.Coded
	exporter.Checked
	exporter.Exclusive
	exporter.Routed
} = (*Stream)(nil)

// Sender returns what a lane sends with: the Exporter itself or, with Config.Stream, a Stream.
func (e *Exporter) Sender() exporter.Exporter {
	if !e.cfg.Stream {
		return e
	}
	return e.stream
}

// newStream returns the stream of an Exporter. The configured rate and concurrency apply to the lane's usual route, so
// a stream that only takes overflow gets the defaults.
func newStream(e *Exporter) *Stream {
	limits := e.Limits()
	limits.Batch = maxBatch
	if !e.cfg.Stream {
		limits.Concurrency = defaultConcurrency
		limits.Rate = e.cfg.defaultRate(true)
	}
	limit := rate.Inf
	if limits.Rate > 0 {
		limit = rate.Limit(limits.Rate)
	}
	return &Stream{
		heldConnection: e.heldConnection,
		heldSums:       e.heldSums,
		e:              e,
		limits:         limits,
		session:        sessions{e: e},
		pace:           rate.NewLimiter(limit, max(1, int(limits.Rate/20))),
	}
}

// maxBatch is the number of events that Stripe takes in one request.
const maxBatch = 100

// Limits implements exporter.Exporter.
func (s *Stream) Limits() exporter.Limits { return s.limits }

// Exclusive implements exporter.Exclusive.
func (*Stream) Exclusive() bool { return true }

// Scope implements exporter.Scoped.
func (s *Stream) Scope() machine.Scope { return s.e.Scope() }

// Codes implements exporter.Coded.
func (s *Stream) Codes() []string { return s.e.Codes() }

// Ahead implements exporter.Clocked.
func (s *Stream) Ahead() (ahead time.Duration, known bool) { return s.e.Ahead() }

// Place implements exporter.Placed.
func (s *Stream) Place() map[string]string { return s.e.Place() }

// Deliver sends the usage events among items as one batch. Cancellations, and items whose route isn't the stream, are
// sent as single calls.
func (s *Stream) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	ctx, cancel := context.WithTimeout(ctx, s.e.cfg.Timeout)
	defer cancel()
	outcomes := make([]exporter.Outcome, len(items))
	batch := make([]member, 0, len(items))
	var awaiting []member // withheld until the next single call for their customer has a result
	began := s.e.now()
	admitting, cancel := s.e.boundAdmission(ctx)
	defer cancel()
	for i := range items {
		ev, held := s.e.admit(admitting, &items[i])
		switch {
		case held != nil:
			outcomes[i] = *held
		case ev.Cancel != nil || !s.e.streams(&items[i]):
			outcomes[i] = s.e.settle(&items[i], s.e.send(ctx, &items[i], ev))
		default:
			m := member{&items[i], ev, &outcomes[i]}
			held, awaitsCustomer := s.e.verification.withhold(m, began)
			if held == nil {
				batch = append(batch, m)
				continue
			}
			outcomes[i] = *held
			if awaitsCustomer {
				awaiting = append(awaiting, m)
			}
		}
	}
	if len(batch) > 0 {
		var found bisection
		s.deliver(ctx, batch, false, &found)
		s.retryBlameless(ctx, &found)
	}
	if len(awaiting) > 0 {
		s.e.verification.awaitCustomers(ctx, awaiting, began)
	}
	for i := range items {
		outcomes[i] = guardEarlier(&items[i], outcomes[i])
	}
	return outcomes
}

// deliver sends a batch. If Stripe refuses it for its content, deliver bisects: it sends each half separately. One bad
// event must not hold up the others, and the response doesn't say which event is bad.
//
// Identifiers stay the same, so Stripe doesn't count an event twice, even if it took some events of the refused batch.
// Since it may have, an event that was part of a refused batch (resent is true) isn't reported as Unsent here, so its
// horizon keeps running.
func (s *Stream) deliver(ctx context.Context, batch []member, resent bool, found *bisection) {
	o, a := s.post(ctx, batch)
	refused := o.Kind == exporter.Quarantined || o.Kind == exporter.Rejected
	if (refused || o.Health == exporter.Blocked) && len(batch) > 1 && !found.all() {
		s.deliver(ctx, batch[:len(batch)/2], true, found)
		s.deliver(ctx, batch[len(batch)/2:], true, found)
		return
	}
	found.worked = found.worked || o.Kind == exporter.Accepted
	if o.Health == exporter.Blocked {
		found.blocked++
	}
	// A proxy's 400 has no error message from Stripe. If the lane also makes single calls, treat it as a refusal
	// anyway, since a single call can then get Stripe's verdict on these items: see retryBlameless.
	if refused || o.Health == exporter.Blocked && a != nil && a.status == http.StatusBadRequest && !s.e.cfg.Stream {
		found.refused = append(found.refused, batch...)
		found.refusal = a
		if len(found.refused) == enoughRefusals && !found.worked {
			found.blanket = s.refusesEmptyBatchToo(ctx, a)
		}
	}
	if resent && o.Cost == machine.Unsent {
		o.Cost = machine.Waived
	}
	for _, m := range batch {
		*m.out = o
	}
}

// bisection is the state of the search for the bad events of a refused batch.
type bisection struct {
	worked  bool // Stripe took some events
	blocked int  // calls that a proxy or firewall refused, and that weren't split further

	refused []member  // items of refused calls that weren't split further
	refusal *response // the response to the latest of those calls
	blanket bool      // an empty batch gets the same refusal, so the events aren't the cause
}

// enoughRefusals is how many calls must be refused, with none accepted, before the bisection may end early.
const enoughRefusals = 4

// all reports whether every call seems to be refused, whatever its events. Further splitting would then only waste
// calls.
func (f *bisection) all() bool { return !f.worked && (f.blanket || f.blocked >= enoughRefusals) }

// post sends a batch. If the session had expired, Stripe took none of the events, and post sends the batch once more in
// a new session. It returns the outcome, which applies to all items, and the response, which is nil if the batch wasn't
// sent.
func (s *Stream) post(ctx context.Context, batch []member) (exporter.Outcome, *response) {
	for renewed := false; ; renewed = true {
		token, refused := s.session.token(ctx)
		if refused != nil {
			return s.noSessionOutcome(refused), nil
		}
		if err := s.pace.Wait(ctx); err != nil {
			return *postpone("paced", "not sent yet, to stay within Stripe's rate limit", 0), nil
		}
		a := s.e.postBatch(ctx, token, batch)
		o, _ := s.e.classify(a)
		// Open a new session next time: this one may keep the permissions that the API key had when it was opened.
		if o.Health == exporter.Unauthorized {
			s.session.drop(token)
		}
		if !renewed && a.status == http.StatusUnauthorized && a.code() == sessionExpired {
			continue
		}
		if o.Kind == exporter.Accepted {
			o.Ref = strings.TrimSpace("stream " + a.requestID())
		}
		return o, a
	}
}

// postBatch makes the HTTP call for a batch. Stripe doesn't document whether the stream honours the Idempotency-Key,
// but each event's identifier prevents duplicates anyway.
func (e *Exporter) postBatch(ctx context.Context, token string, batch []member) *response {
	r := request{kind: streaming}
	if len(batch) == 1 {
		r.item, r.identifier = batch[0].item.ID, batch[0].item.Identifier()
		r.timestamp = batch[0].event.Timestamp
	}
	return e.ask(ctx, r, func(ctx context.Context) (ack, error) {
		body := encode(batch)
		url := cmp.Or(e.cfg.StreamURL, streamHost)
		posted, err := newPost(ctx, url+streamPath, token, batchKey(batch, body), body)
		if err != nil {
			return ack{}, err
		}
		response, err := e.api.HTTP.Do(posted)
		if err != nil {
			return ack{}, err
		}
		defer response.Body.Close()
		// This response doesn't include the mode, which was checked when the session was opened.
		return ack{live: e.mode == payload.Live, ours: true}, readEmpty(response)
	})
}

// noSessionOutcome returns the outcome of a batch that wasn't sent because no session could be opened. a is the
// response to the request for a session.
func (s *Stream) noSessionOutcome(a *response) exporter.Outcome {
	if a.taken {
		return *pauseLane(payload.Problemf("livemode_mismatch", "Stripe's meter event stream answered in another mode "+
			"(test or live) than the API key's: check stripe.key and stripe.url, then restart weir"))
	}
	o, _ := s.e.classify(a)
	if o.Health == exporter.Blocked {
		o.Health = exporter.Unreachable // the request contained no item, so no item can be the cause
	}
	if o.Kind != exporter.Retry {
		// The account may not use the stream, or this isn't Stripe: no item is at fault.
		o.Health = exporter.Unauthorized
	}
	o.Kind, o.Cost = exporter.Retry, machine.Unsent
	o.Detail = sanitize.Answer(fmt.Sprintf("weir couldn't log in to Stripe's meter event stream: %s", o.Detail))
	return o
}
