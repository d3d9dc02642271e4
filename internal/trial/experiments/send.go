package experiments

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// fields are those of an item's payload.
type fields struct {
	Meter      string `json:"meter"`
	Customer   string `json:"customer,omitempty"`
	Value      string `json:"value,omitempty"`
	Timestamp  int64  `json:"timestamp,omitempty"`
	Cancel     string `json:"cancel,omitempty"`
	ReceivedAt int64  `json:"received_at,omitempty"`
}

// usage returns usage of the run's customer on the run's meter.
func (x *experiment) usage(at time.Time, value string) fields {
	return fields{Meter: x.name, Customer: x.customer, Value: value, Timestamp: at.Unix()}
}

// strangersUsage returns usage of a customer that doesn't exist. By this prefix, weir sandbox doesn't know it either.
func (x *experiment) strangersUsage() fields {
	usage := x.usage(x.now(), "1")
	usage.Customer = "cus_weirMissing" + rand.Text()[:8]
	return usage
}

// claimed returns a new item, as a relay's first claim would.
func (x *experiment) claimed(f fields) machine.Item {
	text, _ := json.Marshal(f) // strings and numbers can't fail
	item := machine.Item{
		Token:        1,
		Attempts:     1,
		FirstAttempt: true,
		ClaimedAt:    x.now(),
		SubjectKind:  "usage",
		Account:      x.config.Lane.Account,
		Mode:         string(payload.Test),
		Payload:      text,
	}
	if f.Cancel != "" {
		item.SubjectKind = payload.Adjustment
	}
	rand.Read(item.Identity[:])
	return item
}

// claimedAgain returns an item as a later claim would, if the reply to the earlier attempt was lost. The new token gives
// its request a new Idempotency-Key.
func claimedAgain(item machine.Item) machine.Item {
	item.Token++
	item.Attempts++
	item.FirstAttempt = false
	return item
}

// send sends usage as a new item, in a call of its own.
func (x *experiment) send(ctx context.Context, f fields) delivery {
	return x.deliver(ctx, x.single, x.claimed(f))
}

// deliver hands items to an exporter, and again after a passing failure. It returns what became of the worst one.
func (x *experiment) deliver(ctx context.Context, by exporter.Exporter, items ...machine.Item) delivery {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		outcomes := by.Deliver(ctx, items)
		i := worst(outcomes)
		d := delivery{Outcome: outcomes[i], item: items[i], status: x.replies.lastStatus()}
		if !d.failedInPassing() || attempt == attempts {
			return d
		}
		if wait.For(ctx, pauseAfter(attempt)) != nil {
			break
		}
		for i := range items {
			items[i].Token++ // otherwise Stripe would replay a stored failure
		}
	}
	return delivery{}
}

// worst returns the index of the first outcome that needs a retry, or else of the first refusal, or else 0.
func worst(outcomes []exporter.Outcome) int {
	if i := slices.IndexFunc(outcomes, func(o exporter.Outcome) bool { return o.Kind == exporter.Retry }); i >= 0 {
		return i
	}
	return max(0, slices.IndexFunc(outcomes, func(o exporter.Outcome) bool { return o.Kind != exporter.Accepted }))
}

// probe makes an exporter's check for an outage, and again after a passing failure.
func (x *experiment) probe(ctx context.Context, by exporter.Probed) probe {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		err := by.Probe(ctx)
		status := x.replies.lastStatus()
		if !isPassing(status) || attempt == attempts {
			return probe{made: true, err: err, status: status}
		}
		if wait.For(ctx, pauseAfter(attempt)) != nil {
			break
		}
	}
	return probe{}
}
