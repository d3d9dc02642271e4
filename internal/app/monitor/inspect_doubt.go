package monitor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// checkInDoubt looks for what a failover may have done to a bill.
func checkInDoubt(ctx context.Context, in *Inspection) error {
	return errors.Join(in.itemsInDoubt(ctx), in.refunds(ctx), in.lostTimes(ctx))
}

// itemsInDoubt looks for items that the destination may have from before a failover.
func (in *Inspection) itemsInDoubt(ctx context.Context) error {
	all, err := machine.InDoubt(ctx, in.DB)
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
		}
		found := in.Add("doubt.items", health.Warn, fix, "lane %s has %s in doubt (%s): the destination may have their identifiers from before a failover, with other content", d.Lane, items, ids)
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

// lostTimesSQL also returns whether the latest change of history is of a kind that loses nothing as a rule.
const lostTimesSQL = `
SELECT lower(g), upper(g), (h.adopted_as IN ('` + string(home.Upgrade) + `', '` + string(home.Rewound) + `')) IS TRUE AND upper(g) = upper(h.gaps)
  FROM weir.home h, unnest(h.gaps) g
 WHERE NOT lower_inf(g)
   AND upper(g) > now() - interval '3 days'
 ORDER BY g DESC
 LIMIT 5`

// lostTimes names the recent times of which this database may lack items that were sent.
func (in *Inspection) lostTimes(ctx context.Context) error {
	var from, to time.Time
	var harmless bool
	return fetch.Rows(ctx, in.DB, "read lost times", lostTimesSQL).Each([]any{&from, &to, &harmless}, func() error {
		level := health.Warn
		if harmless {
			level = health.Info
		}
		in.Add("doubt.lost_commits", level, "relays compare the provider's sums for the hours around then, of customers with other usage; for late usage of older hours, and any other customer or lane, "+
			"look at what the destination received in that time (docs/operate/failover.md). This notice ends after 3 days",
			"if commits were lost between %s and %s, items may have been sent that this database doesn't know",
			from.UTC().Format(time.RFC3339), to.UTC().Format(time.RFC3339))
		return nil
	})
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
