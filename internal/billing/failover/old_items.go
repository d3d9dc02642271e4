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
		"wait: a running relay reads the provider's sums, and sends the items if the provider doesn't have them. "+
			"That takes 15 minutes to two hours if commits were lost, or if weir has just sent other usage for the same hour",
		"lane %s has %s waiting for the provider's sums, so that no usage is billed twice. "+
			"Another copy of this database may already have sent that usage. If the usage is dated before weir began to bill "+
			"its table, another job may have sent it",
		o.Lane, units.Plural(o.Items, "old item"))
	switch {
	case err != nil, since != nil && now.Sub(*since) >= SumsTake:
		p.Fix += ". If the items keep waiting, raise reconcile.read_allowance"
		p.Set(problem.Warning) // the lane counts as behind by now, which pages
	case closes != nil && closes.Sub(now) < invoiceNear:
		p.Set(problem.Page)
		p.By = closes
		p.Fix += ". The items may miss an invoice that is about to be finalized, so keep that invoice a draft at the provider " +
			"until they are sent. `weir list --state pending` shows the customers"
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
			cases.Add(AlreadyCounted, "make sure that relays run on only one copy of this database. "+
				"Then let the provider's sums decide which items have arrived: "+recoverAll,
				"the provider's sums seem to contain %s that lane %s hasn't delivered (%s). weir doesn't send that usage, "+
					"which would be billed twice. This database may be a copy, or a table's setting `since` may cover usage "+
					"that another job has already reported", items, o.Lane, o.Example)
		default:
			fix := "check each item with weir show ID. If that says that the provider has more usage than weir has sent, " +
				"sending the item may bill it twice. In that case run weir recover ID --as accepted, " +
				"and weir reports any remaining difference as a drift. " +
				"Only if this database has never lost commits or run as a copy, and no other installation or " +
				"job has reported that usage, send all of the items: " + recoverAll + " --as pending"
			if strings.Contains(o.Example, reconcile.ErrDenied.Error()) {
				fix = "if the lane's API key may now read the provider's sums, let the sums decide: " + recoverAll +
					". Otherwise, " + fix
			}
			cases.Add(Unclear, fix,
				"lane %s holds %s back, because another copy of this database or another job may already have billed that "+
					"usage. weir couldn't tell from the provider's sums (the check found: %s)",
				o.Lane, items, o.Example)
		}
	}
	return err
}
