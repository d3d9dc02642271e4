package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/purpose"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// checkInDoubt looks for what a failover may have done.
func checkInDoubt(ctx context.Context, in *Inspection) error {
	lanes, err := purpose.Read(ctx, in.DB, in.Settings)
	if err != nil {
		lanes = nil // any lane may bill
	}
	if pgerr.Missing(err) {
		err = nil
	}
	return errors.Join(err, in.itemsInDoubt(ctx, lanes), in.refunds(ctx), in.lostTimes(ctx, lanes))
}

// itemsInDoubt looks for items that the destination may have from before a failover. For lanes of messages, the
// warning of lostTimes is enough.
func (in *Inspection) itemsInDoubt(ctx context.Context, lanes purpose.Lanes) error {
	all, err := machine.InDoubtExcept(ctx, in.DB, lanes.MessageLanes())
	if err != nil || len(all) == 0 {
		return err
	}
	relays, err := home.Relays(ctx, in.DB)
	counted := int64(0)
	for _, d := range all {
		items, ids := units.Plural(d.Items, "item"), strings.ReplaceAll(strings.Trim(fmt.Sprint(d.First), "[]"), " ", ", ")
		if counted += d.Items; counted == machine.DoubtsMost {
			items = "at least " + items
		}
		if d.Items > int64(len(d.First)) {
			ids += ", …"
		}
		fix := "compare them with what has arrived (weir list --in-doubt --json), correct that, then run weir recover --as confirmed --lane " + d.Lane
		needsPerson := in.lacksSums(d.Lane, relays)
		if !needsPerson {
			fix = "relays, or weir reconcile --apply, compare them with the provider's sums; if there are none, " + fix
			forecast, failure := in.correctionForecast(ctx, d.Lane)
			err = errors.Join(err, failure)
			fix = cmp.Or(forecast, fix)
		}
		found := in.Add("doubt.items", health.Warn, fix, "lane %s has %s in doubt (%s): the destination may have the same identifiers from before a failover, with other content", d.Lane, items, ids)
		found.Broken = needsPerson
	}
	return err
}

// lacksSums reports whether a lane's destination is known to have no sums. Whoever looks need not have the relays'
// settings, so those count only while no relay has the lane.
func (in *Inspection) lacksSums(lane string, relays []home.Relay) bool {
	for _, r := range relays {
		if t := r.Lanes[lane].Type; t != "" {
			return !provider.Of(t).Bills()
		}
	}
	configured, known := in.Settings.Lanes[lane]
	return known && !provider.Of(configured.Type).Bills()
}

// refunds names what weir has recently taken back by itself.
func (in *Inspection) refunds(ctx context.Context) error {
	all, total, err := reconcile.Refunds(ctx, in.DB, 7*24*time.Hour, 5)
	const fix = "report the lost usage again, and weir bills it. This notice ends after 7 days"
	for _, r := range all {
		found := in.Add("doubt.refund", health.Warn, fix, "usage was probably lost in a failover: lane %s takes back %s from %s on meter %s for the hour %s, which the provider had and this database lacks",
			r.Lane, r.Amount, r.Customer, r.Meter, r.Hour.UTC().Format(time.RFC3339))
		found.Subject = health.Subject{Meter: r.Meter, Customer: r.Customer}
		found.Amount = fmt.Sprint(r.Amount)
	}
	if more := total - len(all); more > 0 {
		in.Add("doubt.refund", health.Warn, "weir reconcile list --resolved shows them", "weir takes back usage in %s after a failover", units.Plural(more, "more hour"))
	}
	return err
}
