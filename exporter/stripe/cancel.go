package stripe

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// admitCancel returns nil if a cancellation may be sent now, and otherwise the item's outcome. A first attempt must be
// well within Stripe's 24 hours for cancelling. A resend isn't subject to that limit, since only Stripe's response can
// tell whether it took an earlier attempt.
func (e *Exporter) admitCancel(ctx context.Context, item *machine.Item, c *payload.Cancel, declaredBilled bool) *exporter.Outcome {
	if !e.cancels.Allow() {
		return postpone("paced", "this cancellation waits briefly, to stay within Stripe's rate limit for cancellations",
			time.Second)
	}
	age, held := e.checkOriginal(ctx, item, c.Identifier, declaredBilled)
	if held != nil || !item.FirstAttempt {
		return held
	}
	if age == 0 && c.Received.IsZero() {
		return quarantine(payload.Problemf("no_received_at",
			"weir doesn't know when Stripe got the event to cancel, since it isn't in this outbox: add received_at to the payload (event %s)",
			c.Identifier))
	}
	if age == 0 {
		age = item.ClaimedAt.Sub(c.Received)
	}
	if age > cancelWindow-cancelMargin {
		return quarantine(payload.Problemf("adjustment_window",
			"Stripe got %s %s ago, too long ago to cancel it: enqueue a negative value, unless the bill is corrected already",
			c.Identifier, units.Age(age.Round(time.Minute))))
	}
	return nil
}

const (
	// cancelWindow is how long after receiving an event Stripe allows it to be cancelled.
	cancelWindow = 24 * time.Hour
	// cancelMargin is the end of that window, which weir leaves unused: clocks differ, and a lost response needs time
	// for a resend.
	cancelMargin = time.Hour
	// cancelRate is the most cancellations per second. Stripe has a lower limit for them than for events.
	cancelRate = 20
)

// uncertainDelay is how often a correction whose original is uncertain checks whether an operator has resolved that.
const uncertainDelay = time.Minute

// checkOriginal looks up the original of a correction, which is the event that it cancels or corrects. age is the time
// since Stripe can first have received the original, or 0 if that isn't known.
//
// If the correction must not be sent now, held is its outcome. Stripe would bill a correction even if the original was
// never billed, which would overcharge or undercharge the customer. declaredBilled means that the payload says that the
// original was billed (original_state).
func (e *Exporter) checkOriginal(ctx context.Context, item *machine.Item, identifier string, declaredBilled bool) (age time.Duration, held *exporter.Outcome) {
	if _, ours := machine.ParseIdentifier(identifier); !ours || e.cfg.Originals == nil {
		return 0, nil // the original isn't one of weir's items, or can't be looked up
	}
	// Look up one original at a time: the lanes need the database connections, and corrections are rare.
	select {
	case e.reading <- struct{}{}:
		defer func() { <-e.reading }()
	case <-ctx.Done():
		return 0, postpone("original_unread", "weir ran out of time to look up the event that this item corrects, "+
			"and will try again", 0)
	}
	o, err := e.cfg.Originals.Original(ctx, identifier)
	switch {
	case errors.Is(err, machine.ErrNotFound) && declaredBilled:
		return 0, nil // retention has removed it
	case errors.Is(err, machine.ErrNotFound):
		return 0, quarantine(payload.Problemf("original_ineligible", "this item corrects %s, which isn't in the outbox",
			identifier))
	case err != nil:
		return 0, postpone("original_unread", "weir couldn't look up the event that this item corrects: "+err.Error(), 0)
	case o.Exporter != item.Exporter || o.Account != item.Account || o.Mode != item.Mode:
		return 0, quarantine(payload.Problemf("original_ineligible", "this item corrects %s, "+
			"which has another destination: lane %q, account %q, mode %q",
			identifier, o.Exporter, o.Account, o.Mode))
	}
	switch o.State {
	case machine.Accepted, machine.Confirmed:
		return o.Age, nil
	case machine.Rejected, machine.Quarantined:
		return 0, quarantine(payload.Problemf("original_ineligible", "this item corrects %s, "+
			"which is %s and wasn't billed, so there is nothing to correct", identifier, o.State))
	case machine.Uncertain:
		return 0, waitFor(onpurpose.OriginalUncertain, "this correction waits until you resolve the uncertain item "+identifier, uncertainDelay)
	}
	return 0, waitFor(onpurpose.OriginalOpen, "this correction waits until its original is sent: "+identifier, 0)
}
