package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/reporters"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// overdueFor is how long weir warns of usage that has arrived too late for another reporter.
const overdueFor = 3 * 24 * time.Hour

// checkCutovers says what weir doesn't bill, and what the comparison with other reporters has found.
func (in Inspector) checkCutovers(ctx context.Context, cases *problem.Found) error {
	if !in.Counts {
		return nil
	}
	schedules, err := cutover.ReadSchedules(ctx, in.DB)
	if pgerr.Missing(err) { // the check of raw usage says so
		return nil
	}
	if schedules = slices.DeleteFunc(schedules, func(s cutover.Schedule) bool { return len(s.Cutovers) == 0 }); err != nil {
		return err
	}
	watches, err := reporters.ReadWatches(ctx, in.DB)
	for _, w := range watches {
		checkWatch(cases, w)
	}
	if err != nil || len(schedules) == 0 {
		return err
	}
	now, err := cutover.Now(ctx, in.DB)
	if err != nil {
		return err
	}
	for _, s := range schedules {
		checkSchedule(cases, s, now, watches)
	}
	parted, err := cutover.ReadParted(ctx, in.DB, overdueFor, 1)
	if err != nil {
		return err
	}
	for _, p := range parted {
		found := cases.Add(cutover.EdgesChanged, "put back the edge at that time if it was right; otherwise check the tenant's invoice, and correct it at the provider",
			"edges have changed after a cutover, so max or unique may be billed twice or in part: the reporter changes within %s, such as that of %s for %s at %s",
			units.Plural(int(p.Of), "billing period"), p.Meter, p.TenantKey, p.At.UTC().Format(time.RFC3339))
		found.Subject = problem.Subject{Meter: p.Meter, Tenant: p.TenantKey}
	}
	late, err := cutover.ReadOverdue(ctx, in.DB, overdueFor, 1)
	for _, o := range late {
		found := cases.Add(cutover.LateUsage, "weir usage compare lists it, and shows whether the provider has it; if not, either report it with the old job or enqueue it, unless somebody has done so: this notice stays afterwards",
			"usage from before a cutover has arrived after it, in %s, such as %s of %s for %s at %s: weir doesn't bill it, and the old job may have missed it",
			units.Plural(int(o.Of), "window"), o.Amount, o.Meter, o.TenantKey, o.From.UTC().Format(time.RFC3339))
		found.Subject = problem.Subject{Meter: o.Meter, Tenant: o.TenantKey}
		found.Amount = fmt.Sprint(o.Amount)
	}
	return err
}

func checkSchedule(cases *problem.Found, s cutover.Schedule, now time.Time, watches []reporters.Watch) {
	if shadow, is := s.Shadow(now); is {
		cases.Add(cutover.InShadow, "weir usage cutover shows who bills what", "%v", shadow)
	}
	unwatched := ""
	for _, c := range s.Holding(now) {
		lane := s.Own.Lane
		if c.Route != nil {
			lane = c.Route.Lane
		}
		if (c.Route == nil || now.Sub(c.At) < overdueFor) && !slices.ContainsFunc(watches, func(w reporters.Watch) bool { return w.Lane == lane }) {
			unwatched = max(unwatched, lane)
		}
	}
	if unwatched != "" {
		cases.Add(cutover.Unwatched, "relays do that in each round of reconciliation, if that is on and the provider has sums",
			"no relay has compared meter %s in lane %s with what other jobs report", s.Meter, unwatched)
	}
}

func checkWatch(cases *problem.Found, w reporters.Watch) {
	if k := w.Example; k != nil {
		found := cases.Add(cutover.TwoReporters, "stop that job; weir usage compare lists the hours. Take its usage back at the provider, or accept it with weir reconcile --acknowledge",
			"another job still reports to lane %s after the cutover, so customers pay twice: in %s so far, such as %s on %s at %s",
			w.Lane, units.Plural(int(w.Doubled), "hour"), k.Customer, k.Meter, k.Hour.UTC().Format(time.RFC3339))
		found.Subject = problem.Subject{Meter: k.Meter, Customer: k.Customer}
	}
	if len(w.Unlike) > 0 {
		cases.Add(cutover.DatabasesDiffer, "run weir usage cutover --spread",
			"the cutovers in %s aren't those of the first database, so usage may be billed twice or not at all", strings.Join(w.Unlike, ", "))
	}
	switch {
	case w.Error != "":
		found := cases.Add(cutover.WatchFails, "check the lane's key and the provider's status page; meanwhile, weir doesn't notice what other jobs report", "lane %s can't compare its meters with cutovers: %s", w.Lane, w.Error)
		found.Lane = w.Lane
	case w.Series > 0 && w.Age > 3*w.Interval+time.Minute:
		cases.Add(cutover.WatchOverdue, "run a relay that reconciles; until then, weir doesn't notice what other jobs report",
			"lane %s hasn't compared its meters with cutovers for %s", w.Lane, units.Age(w.Age))
	case w.Seen < w.Series:
		cases.Add(cutover.Sampled, "weir usage compare looks at more; relays do with a higher reconcile.read_allowance",
			"lane %s compares a sample with what other jobs report: %d of %d pairs of customer and meter haven't had their turn", w.Lane, w.Series-w.Seen, w.Series)
	}
	if len(w.Differ) > 0 {
		s := w.Differ[0]
		found := cases.Add(cutover.ShadowDiffers, "weir usage compare lists the hours; find out which side is right before the cutover",
			"in shadow mode, weir's count differs from the sums of lane %s for at least %s: %s on %s has %s in weir, and %s at the provider",
			w.Lane, units.Plural(len(w.Differ), "customer"), s.Customer, s.Meter, s.Weir, s.Provider)
		found.Subject = problem.Subject{Meter: s.Meter, Customer: s.Customer}
	}
}
