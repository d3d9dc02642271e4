package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purpose"
)

// doubtTakes is how long the provider's sums may take to resolve items in doubt.
const doubtTakes = 24 * time.Hour

const youngDoubtSQL = `
SELECT (min(accepted_at) > now() - $2::float8 * interval '1 second') IS NOT FALSE FROM weir.deliveries WHERE id = ANY ($1::bigint[])`

// checkInDoubt looks for what a failover may have done.
func (in Inspector) checkInDoubt(ctx context.Context, cases *problem.Found) error {
	lanes, err := purpose.Read(ctx, in.DB, in.Lanes)
	if err != nil {
		lanes = nil // any lane may bill
	}
	if pgerr.Missing(err) {
		err = nil
	}
	return errors.Join(err, in.itemsInDoubt(ctx, cases, lanes), in.lostTimes(ctx, cases, lanes))
}

// itemsInDoubt looks for items that the destination may have from before a failover. For lanes of messages, the
// warning of lostTimes is enough.
func (in Inspector) itemsInDoubt(ctx context.Context, cases *problem.Found, lanes purpose.Lanes) error {
	all, err := lostcommits.Except(ctx, in.DB, lanes.MessageLanes())
	if err != nil || len(all) == 0 {
		return err
	}
	relays, err := home.Relays(ctx, in.DB)
	counted := int64(0)
	for _, d := range all {
		items, ids := units.Plural(d.Items, "item"), strings.ReplaceAll(strings.Trim(fmt.Sprint(d.First), "[]"), " ", ", ")
		if counted += d.Items; counted == lostcommits.Most {
			items = "at least " + items
		}
		if d.Items > int64(len(d.First)) {
			ids += ", …"
		}
		fix := "list the items with weir list --in-doubt --json, compare each with what the destination has, " +
			"correct any difference there by hand, and then run weir recover --as confirmed --lane " + d.Lane
		severity := problem.Ticket
		if !in.lacksSums(d.Lane, relays) {
			fix = "relays check these items against the provider's sums, and so does weir reconcile --apply. " +
				"Only if the provider reports no sums, " + fix
			forecast, byRelays, failure := in.correctionForecast(ctx, d.Lane)
			young, unread := fetch.Value[bool](ctx, in.DB, "read the age of items in doubt", youngDoubtSQL, d.First, doubtTakes.Seconds())
			err = errors.Join(err, failure, unread)
			switch {
			case young && byRelays && in.Reconciles:
				severity = problem.Note
			case young:
				severity = problem.Warning
			}
			fix = cmp.Or(forecast, fix)
		}
		found := cases.Add(InDoubt, fix, "lane %s has %s in doubt (%s): sent, but perhaps ignored. Before a failover, "+
			"the destination may have received other content under the same identifiers (idempotency keys). If so, "+
			"it has ignored the new content as a repeat", d.Lane, items, ids)
		found.Set(severity)
	}
	return err
}

// lacksSums reports whether a lane's destination is known to have no sums. Whoever looks need not have the relays'
// settings, so those count only while no relay has the lane.
func (in Inspector) lacksSums(lane string, relays []home.Relay) bool {
	for _, r := range relays {
		if t := r.Lanes[lane].Type; t != "" {
			return !provider.Of(t).Bills()
		}
	}
	configured := in.Lanes.Purposes()[lane]
	return configured.Known() && !configured.Bills()
}
