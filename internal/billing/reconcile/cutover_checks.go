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
		found := cases.Add(cutover.EdgesChanged,
			"if a billing period really began at that time, put that boundary back into weir.edges. "+
				"Otherwise check the tenant's invoice, and correct it at the provider",
			"billing periods have changed after a cutover, which now falls in the middle of %s, so a max or unique meter may "+
				"be billed twice or only in part. One example is the meter %s of tenant %s at %s",
			units.Plural(int(p.Of), "billing period"), p.Meter, p.TenantKey, units.Time(p.At))
		found.Subject = problem.Subject{Meter: p.Meter, Tenant: p.TenantKey}
	}
	late, err := cutover.ReadOverdue(ctx, in.DB, overdueFor, 1)
	for _, o := range late {
		found := cases.Add(cutover.LateUsage,
			"run weir usage compare, which lists this usage and shows whether the provider has it. If the provider lacks it, "+
				"either report it with the old job or enqueue it, unless somebody already has. This notice stays even after "+
				"you have done that",
			"usage from before a cutover was recorded only after the cutover, in %s, such as %s of %s for tenant %s at %s. "+
				"weir doesn't bill that usage, and your old reporting job may have missed it",
			units.Plural(int(o.Of), "window"), o.Amount, o.Meter, o.TenantKey, units.Time(o.From))
		found.Subject = problem.Subject{Meter: o.Meter, Tenant: o.TenantKey}
		found.Amount = fmt.Sprint(o.Amount)
	}
	return err
}

func checkSchedule(cases *problem.Found, s cutover.Schedule, now time.Time, watches []reporters.Watch) {
	if shadow, is := s.Shadow(now); is {
		cases.Add(cutover.InShadow, "weir usage cutover shows which usage weir bills, and which your old job does", "%v", shadow)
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
		cases.Add(cutover.Unwatched,
			"run a relay with reconcile.enabled, which compares them regularly if the provider offers hourly sums",
			"no relay has compared meter %s in lane %s with what other jobs report", s.Meter, unwatched)
	}
}

func checkWatch(cases *problem.Found, w reporters.Watch) {
	if k := w.Example; k != nil {
		found := cases.Add(cutover.TwoReporters,
			"stop the other job. Then take its usage back at the provider, for the hours that weir usage compare lists, "+
				"or accept that usage with weir reconcile --acknowledge",
			"another job still reports usage to the provider of lane %s after weir has taken over, so customers pay twice. "+
				"That has happened in %s so far, for example for customer %s on the meter %s at %s",
			w.Lane, units.Plural(int(w.Doubled), "hour"), k.Customer, k.Meter, units.Time(k.Hour))
		found.Subject = problem.Subject{Meter: k.Meter, Customer: k.Customer}
	}
	if len(w.Unlike) > 0 {
		cases.Add(cutover.DatabasesDiffer,
			"run weir usage cutover --spread, which copies the first database's cutovers to the others",
			"the cutovers in %s differ from those in the first database, so usage may be billed twice or not at all",
			strings.Join(w.Unlike, ", "))
	}
	switch {
	case w.Error != "":
		found := cases.Add(cutover.WatchFails,
			"check the lane's API key and the provider's status page. Meanwhile, weir won't notice if another job reports "+
				"the same usage", "lane %s can't check what other jobs report on the meters that have a cutover: %s",
			w.Lane, w.Error)
		found.Lane = w.Lane
	case w.Series > 0 && w.Age > 3*w.Interval+time.Minute:
		cases.Add(cutover.WatchOverdue,
			"run a relay with reconcile.enabled. Until then, weir won't notice if another job reports the same usage",
			"lane %s hasn't checked for %s what other jobs report on the meters that have a cutover", w.Lane, units.Age(w.Age))
	case w.Seen < w.Series:
		cases.Add(cutover.Sampled,
			"to check more now, run weir usage compare. To have relays check more, raise reconcile.read_allowance",
			"lane %s compares only a sample of its usage with what other jobs report: %d of %d pairs of customer and meter "+
				"haven't been compared yet", w.Lane, w.Series-w.Seen, w.Series)
	}
	if len(w.Differ) > 0 {
		s := w.Differ[0]
		found := cases.Add(cutover.ShadowDiffers, "weir usage compare lists the hours; find out which side is right before the cutover",
			"in shadow mode, weir's count differs from what the provider of lane %s has, for at least %s. For example, "+
				"customer %s on the meter %s has %s in weir, and %s at the provider",
			w.Lane, units.Plural(len(w.Differ), "customer"), s.Customer, s.Meter, s.Weir, s.Provider)
		found.Subject = problem.Subject{Meter: s.Meter, Customer: s.Customer}
	}
}
