package explain

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// subscribed is how long a customer's subscriptions to a meter are known to last.
type subscribed struct {
	Lane, Customer string
	MeterID        string
	Until          time.Time
	Ended          bool // the provider has said so. Otherwise they may renew
}

const subscribedSQL = `
SELECT exporter, customer, meter, max(ends), max(ends) <= max(seen_at)
  FROM (SELECT exporter, customer, meter, item, ends, max(seen_at) OVER (PARTITION BY exporter, customer) AS seen_at
          FROM weir.periods
         WHERE customer = ANY ($1::text[])) p
 WHERE item <> ''
 GROUP BY 1, 2, 3`

func (d *source) readSubscribed(ctx context.Context, customers []string) (err error) {
	d.subscribed, err = fetch.Structs[subscribed](ctx, d.Pool, "read the subscriptions", subscribedSQL, customers)
	return err
}

// subscriptionEnded returns by when the account's last subscription had ended, or zero if one may still run. Relays
// follow subscriptions only for raw usage. For other items, the comparison of invoices tells.
func (b *book) subscriptionEnded() (ended time.Time) {
	var meterID string
	for _, l := range b.lines {
		if meterID == "" {
			meterID = l.facts.Line.MeterID
		}
	}
	for _, s := range b.sources[0].subscribed { // the first database has all
		if s.Lane != b.lane || s.Customer != b.customer || meterID != "" && s.MeterID != meterID {
			continue
		}
		if !s.Ended {
			return time.Time{}
		}
		ended = ledger.Later(ended, s.Until)
	}
	if ended.IsZero() {
		return endedByLines(b.lines)
	}
	return ended.UTC().Truncate(time.Minute)
}

// endedByLines returns when the first usage without a subscription happened that follows all usage with one, or zero.
func endedByLines(lines []*line) (ended time.Time) {
	var began time.Time // the latest time at which a subscription is known to run
	for _, l := range lines {
		if !l.unsubscribed() {
			began = ledger.Later(began, l.Start)
		}
	}
	for _, l := range slices.Backward(lines) {
		if l.unsubscribed() && !began.IsZero() && l.Start.After(began) {
			return l.Start.UTC()
		}
	}
	return ended
}

// unsubscribed reports whether the line only stands for usage of a time without a subscription.
func (l *line) unsubscribed() bool {
	return l.facts.Gap.Cause == settle.Unsubscribed || l.facts.Gap.Cause == settle.NoSubscription
}
