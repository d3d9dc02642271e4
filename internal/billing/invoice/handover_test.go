package invoice_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An upgrade creates the new subscription, and cancels the old one five seconds later. Invoices have their hour of
// grace, but the last one takes no more usage.
func TestUpgradeWithAShortOverlapCallsNobody(t *testing.T) {
	pgtest.Long(t)
	t.Run("the usage is sent before weir knows of the end", func(t *testing.T) {
		r := newKept(t)
		r.upgradeWithOverlap(false)
		r.hasBooks(books{})
		r.pays(2500)
	})
	t.Run("the minute has two edges", func(t *testing.T) {
		r := newKept(t)
		r.upgradeWithOverlap(true)
		r.hasBooks(books{Waived: 100})
		r.pays(2400)
	})
}

// upgradeWithOverlap uses 2,500: 100 of them just before the new subscription, and 100 while both run.
func (r *rig) upgradeWithOverlap(endIsKnown bool) {
	const upgrade = 2*hour + 13*time.Second
	t := r.T
	old := r.subscribe("tokens", plain, "")
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test')`)
	r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
	learner := periods.Learner{
		DB: r.relay, Lane: "stripe", Meters: []periods.Meter{{Name: "tokens", Event: "tokens"}}, Interval: hour,
		Provider: fromstripe.Of(r.exporter).Subscriptions(), Allowance: r.keeper(fullKey, 0).Reads, Logger: slog.New(slog.DiscardHandler),
	}
	learn := func() {
		r.db.Exec(t, `UPDATE weir.audits SET next_at = now(), result = result::jsonb - 'listed' WHERE kind ~ '^periods'`)
		ok(learner.RunIfDue(t.Context()))
	}
	use := func(value int, at time.Duration) {
		r.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'tokens', $1, $2)`, value, r.zero.Add(at))
	}
	learn()
	use(1000, hour/2)
	r.sendCounted(hour)

	use(100, upgrade-time.Second)
	r.subscribeAgain(upgrade, "")
	use(100, upgrade+2*time.Second)
	r.cancelNow(old, upgrade+5*time.Second, "invoice_now=true")
	if endIsKnown {
		r.db.Exec(t, `UPDATE weir.periods SET ends = $2 WHERE subscription = $1`, // as the event says, which is too old to be read
			old.ID, r.zero.Add(upgrade+5*time.Second))
	}
	learn()
	r.sendCounted(upgrade + 30*time.Second)
	use(1300, upgrade+10*time.Minute)
	r.sendCounted(upgrade + hour)

	r.settle(fullKey)
}
