package failover

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/closing"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// After a failover, some items wait for the provider's sums (machine.Age.LostRoute). That ends by itself. This file has
// what tells such a wait from one that needs a person.

const (
	// SumsTake is how long an item may wait for the provider's sums.
	SumsTake = 3 * time.Hour
	// invoiceNear is how long before its invoice closes an item that still waits needs a person.
	invoiceNear = 30 * time.Minute

	// A search for that invoice reads so many items, and asks about so many pairs of customer and meter.
	mostItems  = 100_000
	mostSeries = 5000
)

// awaitingSQL says since when items have waited for the sums, and when the first invoice closes of the $5 customers
// and meters that have waited longest.
const awaitingSQL = `
SELECT now(), min(u.since), min(` + closing.AtSQL + `)
  FROM (SELECT u.lane, u.tenant, u.customer, u.meter, min(u.since) AS since
          FROM (` + closing.OpenItemsSQL + `) d
         CROSS JOIN LATERAL (` + closing.UsedSQL + `) u
         WHERE d.awaits
         GROUP BY 1, 2, 3, 4
         ORDER BY since
         LIMIT $5) u`

// awaitingSums reports the items of a lane that wait for the provider's sums.
func (in Inspector) awaitingSums(ctx context.Context, cases *problem.Found, o machine.OldItems) error {
	var now time.Time
	var since, closes *time.Time
	grace := in.Billing(o.Lane).InvoiceGrace
	rows := fetch.Rows(ctx, in.DB, "read the items that wait for sums", awaitingSQL, o.Lane, grace.Seconds(), in.OpenFrom(ctx)[o.Lane], mostItems, mostSeries)
	err := rows.One(&now, &since, &closes)
	p := cases.Add(AwaitingSums,
		"a running relay asks the provider, and then sends them. After lost commits, or if weir has just sent other usage of their hour, "+
			"that takes 15 minutes to two hours",
		"lane %s has %s waiting for the provider's sums, since another copy of this database may have sent them, "+
			"or another job if they are dated before their table was set up",
		o.Lane, units.Plural(o.Items, "old item"))
	switch {
	case err != nil, since != nil && now.Sub(*since) >= SumsTake:
		p.Fix += "; if they stay, raise reconcile.read_allowance"
		p.Set(problem.Warning) // the lane counts as behind by now, which pages
	case closes != nil && closes.Sub(now) < invoiceNear:
		p.Set(problem.Page)
		p.By = closes
		p.Fix += ". They may miss an invoice: keep it a draft at the provider until they are sent. `weir list --state pending` shows the customers"
	}
	return err
}

// checkOldItems looks for items that aren't sent because another copy of the database may have billed them.
func (in Inspector) checkOldItems(ctx context.Context, cases *problem.Found) error {
	all, err := machine.NewStore(in.DB, machine.DefaultPolicy()).From(in.OpenFrom(ctx)).OldItems(ctx)
	for _, o := range all {
		items, recoverAll := units.Plural(o.Items, "old item"), "weir recover --lane "+o.Lane+" --error "+sanitize.Argument(o.Code)
		switch o.Code {
		case machine.CodeAwaitingSums:
			err = errors.Join(err, in.awaitingSums(ctx, cases, o))
		case machine.CodeAlreadyCounted:
			cases.Add(AlreadyCounted, "make sure that only one copy runs, then resolve them by the sums: "+recoverAll,
				"this database may be a copy, or a `since` covers usage that was reported before: the provider's sums seem to "+
					"contain %s that lane %s hasn't delivered (%s)", items, o.Lane, o.Example)
		default:
			fix := "if weir show says that the provider has more than weir has sent, it may have that usage from before a restore, " +
				"a failover or a `since`: then run weir recover ID --as accepted, and the rest shows as a drift. Releasing such an item bills it " +
				"twice. Only if this database has never lost commits or run as a copy, and no other installation or " +
				"job has reported that usage, release them all: " + recoverAll + " --as pending"
			if strings.Contains(o.Example, reconcile.ErrDenied.Error()) {
				fix = "if the key may read the sums by now, run the following without --as, which decides by them; or, " + fix
			}
			cases.Add(Unclear, fix,
				"lane %s holds %s, since the provider's sums couldn't tell whether another copy of this database or another job has billed them (at that time: %s)",
				o.Lane, items, o.Example)
		}
	}
	return err
}
