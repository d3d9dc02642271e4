package stripe

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/machine"
)

// Deliver sends items one after the other, with one call each. An item's Route says whether it goes to the stream.
func (e *Exporter) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	outcomes := make([]exporter.Outcome, len(items))
	for i := range items {
		if items[i].Route == machine.Streamed {
			outcomes[i] = e.stream.Deliver(ctx, items[i:i+1])[0]
			continue
		}
		outcomes[i] = guardEarlier(&items[i], e.deliver(ctx, &items[i]))
	}
	return outcomes
}

func (e *Exporter) deliver(ctx context.Context, item *machine.Item) exporter.Outcome {
	admitting, cancel := e.boundAdmission(ctx)
	defer cancel()
	ev, held := e.admit(admitting, item)
	if held != nil {
		return *held
	}
	began := e.now()
	outcome := e.settle(item, e.send(ctx, item, ev))
	if outcome.Kind == exporter.Accepted {
		e.noteAccepted(item, ev)
	}
	e.recordSingleCall(ev, outcome, began)
	return outcome
}

// settle classifies a response, and records what it means for the next attempt.
func (e *Exporter) settle(item *machine.Item, a *response) exporter.Outcome {
	outcome, rule := e.classify(a)
	e.generations.settle(item, rule.next)
	if a.taken && a.live != (e.mode == payload.Live) {
		outcome.Health = exporter.Unauthorized
		e.stopOnWrongMode(a)
	}
	return outcome
}

// boundAdmission limits how long admit may look up meters and corrected events, so that time remains for the call.
func (e *Exporter) boundAdmission(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, e.cfg.Timeout/4)
}

// admit returns the item's event, or the outcome of an item that must not be sent now.
func (e *Exporter) admit(ctx context.Context, item *machine.Item) (*payload.Event, *exporter.Outcome) {
	if item.PastHorizon {
		return nil, &exporter.Outcome{
			Kind: exporter.Uncertain, Health: exporter.NotCalled, Code: "past_horizon",
			Detail: "an earlier attempt may have arrived, and the deduplication window has passed, " +
				"so sending again could bill the usage twice",
		}
	}
	if e.wrongMode.Load() {
		return nil, pauseLane(wrongModeProblem())
	}
	ev, p := e.read(item)
	if p != nil {
		return nil, quarantine(p)
	}
	if ev.Cancel != nil {
		return ev, e.admitCancel(ctx, item, ev.Cancel, ev.OriginalBilled)
	}
	if e.limit != nil { // before the timestamp: relays may carry an item forward that is too old to send
		if held := e.limit(ctx, item, ev.Meter, ev.Value); held != nil {
			return nil, held
		}
	}
	if held := checkTimestamp(time.Unix(ev.Timestamp, 0), item.ClaimedAt); held != nil && !e.sendsAnyway(item, held) {
		return nil, held
	}
	if held := e.admitSubscriptions(ev); held != nil {
		return nil, held
	}
	if held := e.admitMeter(ctx, item, ev); held != nil && !e.sendsAnyway(item, held) {
		return nil, held
	}
	if held := e.admitInOrder(ctx, item, ev); held != nil {
		return nil, held
	}
	if ev.Original != "" {
		if _, held := e.checkOriginal(ctx, item, ev.Original, ev.OriginalBilled); held != nil {
			return nil, held
		}
	}
	return ev, e.admitCombination(ctx, ev)
}

// sendsAnyway reports whether to send an item although Stripe will probably refuse it. That is useful if Stripe may have
// taken an earlier attempt, since only the response to a single call can show that. The stream's responses can't. An
// item that Stripe would accept and bill wrongly is never sent.
func (e *Exporter) sendsAnyway(item *machine.Item, held *exporter.Outcome) bool {
	miscounted := held.Code == account.WrongFormula || held.Code == "meter_preaggregated"
	return held.Kind == exporter.Quarantined && !miscounted && !item.FirstAttempt && !e.streams(item)
}

// admitMeter returns an outcome if the account or the event's meter has a problem. If the problem can't be checked
// again in time, only this item waits: the calls for other items will show whether Stripe is down.
func (e *Exporter) admitMeter(ctx context.Context, item *machine.Item, ev *payload.Event) *exporter.Outcome {
	if ev.Window && e.cfg.Windows != nil {
		var err error
		if ev.Aggregate, err = e.cfg.Windows.Aggregate(ctx, item.SubjectRef); err != nil {
			return postpone("meters_unread", "weir couldn't read how this usage was aggregated, "+
				"to check it against Stripe's meter: "+err.Error(), 0)
		}
	}
	if mayBeRequeued(item) {
		e.account.Recheck(ev)
	}
	p, halts, err := e.account.Admit(ctx, ev)
	switch {
	case p == nil:
		return nil
	case p.Code == account.Unread:
		// Stripe hasn't answered since the relay started. Report the outage, since the lane may have no other items.
		held := postpone(p.Code, p.Detail, 0)
		held.Health = exporter.Unreachable
		return held
	case err != nil:
		return postpone("meters_unread", p.Detail+"; weir couldn't check whether that is still so: "+err.Error(), 0)
	case halts:
		return pauseLane(p)
	}
	return quarantine(p)
}

// mayBeRequeued reports whether an operator may have requeued the item. A claim doesn't say so, and this guesses it from
// an unsent item having waited longer than a new one would.
func mayBeRequeued(item *machine.Item) bool {
	return item.FirstAttempt && !item.InsertedAt.IsZero() && item.ClaimedAt.Sub(item.InsertedAt) > time.Second
}

func (e *Exporter) send(ctx context.Context, item *machine.Item, ev *payload.Event) *response {
	if ev.Cancel != nil {
		return e.cancelEvent(ctx, item, ev)
	}
	identifier := item.Identifier()
	params := &sdk.BillingMeterEventCreateParams{
		EventName: &ev.Meter, Identifier: &identifier, Payload: ev.Payload(), Timestamp: &ev.Timestamp,
	}
	params.SetIdempotencyKey(e.generations.key(item, identifier))
	e.api.SetAccount(params)
	params.Headers = traceHeader(item)
	r := request{kind: reporting, item: item.ID, identifier: identifier, timestamp: ev.Timestamp}
	return e.ask(ctx, r, func(ctx context.Context) (ack, error) {
		made, err := e.api.V1BillingMeterEvents.Create(ctx, params)
		return ack{err == nil && made.Object == "billing.meter_event" && made.Identifier == identifier, made.Livemode}, err
	})
}

// cancelEvent makes the call for a cancellation. Its response has no id, only the identifier of the cancelled event.
func (e *Exporter) cancelEvent(ctx context.Context, item *machine.Item, ev *payload.Event) *response {
	identifier := item.Identifier()
	params := &sdk.BillingMeterEventAdjustmentCreateParams{
		EventName: &ev.Meter,
		Type:      sdk.String(string(sdk.BillingMeterEventAdjustmentTypeCancel)),
		Cancel:    &sdk.BillingMeterEventAdjustmentCreateCancelParams{Identifier: &ev.Cancel.Identifier},
	}
	params.SetIdempotencyKey(e.generations.key(item, identifier))
	e.api.SetAccount(params)
	params.Headers = traceHeader(item)
	return e.ask(ctx, request{kind: cancelling, item: item.ID, identifier: identifier}, func(ctx context.Context) (ack, error) {
		made, err := e.api.V1BillingMeterEventAdjustments.Create(ctx, params)
		ours := err == nil && made.Object == "billing.meter_event_adjustment" && made.Cancel != nil &&
			made.Cancel.Identifier == ev.Cancel.Identifier
		return ack{ours, made.Livemode}, err
	})
}

// traceHeader returns the header with the item's trace context, or nil if it has none.
func traceHeader(item *machine.Item) http.Header {
	if parent := exporter.Traceparent(item); parent != "" {
		return http.Header{"Traceparent": {parent}}
	}
	return nil
}

// ask makes a call. A panic in the SDK counts as an error: the HTTP layer still knows whether the request was sent.
func (e *Exporter) ask(ctx context.Context, r request, do func(context.Context) (ack, error)) (a *response) {
	ctx, cancel := e.api.Bound(ctx)
	defer cancel()
	ctx, call := api.Observe(ctx)
	defer func() {
		if p := recover(); p != nil {
			e.cfg.Logger.Error("stripe: panic while sending", slog.Int64("item", r.item),
				slog.String("panic", sanitize.Detail(fmt.Sprint(p))), slog.String("stack", string(debug.Stack())))
			a = newResponse(ctx, r, call, ack{}, fmt.Errorf("panic: %v", p))
		}
	}()
	got, err := do(ctx)
	return newResponse(ctx, r, call, got, err)
}

// generation says which Idempotency-Key the item's next attempt gets.
type generation uint8

const (
	fresh     generation = iota // a new key
	unchanged                   // the key that it would have had without this attempt
	same                        // this attempt's key
)

// generations chooses the Idempotency-Key of a single call.
//
// Two guards keep a resend from being billed twice. The main one is the identifier, which names the event: Stripe refuses
// a second event with the same identifier, whatever its Idempotency-Key. The Idempotency-Key names a request: Stripe
// stores the response, good or bad, and replays it for a day.
//
// So the key is the identifier, followed by a generation. The next attempt has
//
//   - the same generation if no response came: if the request arrived, Stripe replays its response or says that it is
//     still working on it, and both guards hold;
//   - an unchanged one if nothing was sent, and after a 401, 403, 409 or 429: Stripe doesn't store those;
//   - a fresh one after any other response: otherwise Stripe would replay a stored 500 instead of doing the work, or a
//     stored refusal after an operator has fixed its cause and requeued the item;
//   - a fresh one too once the item was cleared, as by weir recover: no response to an earlier attempt counts then.
//
// A fresh generation is the claim's fencing token. It grows with every claim, on any relay, so an attempt never gets
// another attempt's stored response. That holds even after a failover that lost claims, when the count of attempts could
// return to an earlier value. The generations of unanswered calls are kept only in memory, so another relay, or this one
// after a restart, relies on the identifier alone.
type generations struct {
	mu    sync.Mutex
	open  map[[32]byte]unanswered // by identity
	limit int
}

// unanswered is a call that got no response.
type unanswered struct {
	generation int64
	clearedAt  time.Time // Item.ClearedAt at that call
}

// maxOpen limits the remembered calls without a response, to about a megabyte. The circuit breaker pauses a
// lane long before it has so many.
const maxOpen = 1 << 14

func newGenerations() *generations {
	return &generations{open: map[[32]byte]unanswered{}, limit: maxOpen}
}

// key returns the Idempotency-Key for sending item now. It begins with the identifier, so that an error report of
// Stripe's leads to the item, whether it names the key or the identifier.
func (g *generations) key(item *machine.Item, identifier string) string {
	return identifier + "-" + strconv.FormatInt(g.of(item), 10)
}

// of returns the generation for sending item now.
func (g *generations) of(item *machine.Item) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if call, ok := g.open[item.Identity]; ok && call.clearedAt.Equal(item.ClearedAt) {
		return call.generation
	}
	return item.Token
}

// settle records which generation the next attempt gets.
func (g *generations) settle(item *machine.Item, next generation) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch next {
	case fresh:
		delete(g.open, item.Identity)
	case same:
		if call, ok := g.open[item.Identity]; ok && call.clearedAt.Equal(item.ClearedAt) {
			return // this attempt has already reused the remembered generation
		}
		if len(g.open) >= g.limit {
			for other := range g.open { // forget any call: its identifier still prevents a duplicate
				delete(g.open, other)
				break
			}
		}
		g.open[item.Identity] = unanswered{generation: item.Token, clearedAt: item.ClearedAt}
	}
}
