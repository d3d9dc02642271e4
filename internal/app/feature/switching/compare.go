package switching

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func compareCommand() *kit.Command {
	var lane string
	var q reconcile.Query
	c := &kit.Command{
		Use:   "compare",
		Short: "Compare weir's count with what another job has reported",
		Long: `Compare meters that are in shadow mode or have cutovers with the provider's sums, for each
customer and hour. For hours that your old job reports, the provider's sum should equal weir's count.
For hours after weir has taken over, the provider must have no more than weir has sent.

It covers the last 100 hours of all databases, and changes nothing. Each request to the provider
covers 100 hours of one customer and meter. The busiest customers are compared first. The exit
status is 3 if an hour differs.`,
		Example: `  weir usage compare
  weir usage compare --customer cus_42 --from 2026-03-01T00:00:00Z --json`,
		On: kit.AllDatabases,
		Run: func(ctx context.Context, a *kit.App) error {
			found, err := compare(ctx, a.DB, lane, q)
			if err != nil {
				return err
			}
			return kit.Findings(PrintReporters(a.Result(found), found))
		},
	}
	c.StringVar(&lane, "lane", "", "only this `lane` (default: all whose provider has sums)")
	c.StringVar(&q.Customer, "customer", "", "only this `customer` of the provider")
	c.StringVar(&q.Meter, "meter", "", "only the provider's meter with this `event_name`")
	c.HoursVar(&q, "compare the hours from this `time` on, even those before shadow mode began")
	return c
}

// PrintReporters prints the result of weir usage compare, and returns the number of hours that differ.
func PrintReporters(w kit.Text, found *Reporters) (findings int) {
	if len(found.Lanes) == 0 {
		w.Say("Nothing was compared: weir found no matching customer with usage on a meter that is in shadow mode or " +
			"has a cutover. Only lanes whose provider reports sums can be compared.")
	}
	for _, l := range found.Lanes {
		t := w.Table("CUSTOMER", "METER", "HOUR", "WEIR", "PROVIDER", "DIFFERENCE")
		var notes []string
		hours, watched, differ, doubled := 0, 0, 0, 0
		for _, s := range l.Series {
			add := func(h reconcile.HourSums, what string) {
				t.Row(s.Customer, s.Meter, h.Hour, h.Weir, h.Provider, what)
			}
			for _, h := range s.Differ {
				if more := h.Provider.Sub(h.Weir); more.IsPositive() {
					add(h, "the other job has reported "+more.String()+" more")
				} else {
					add(h, "the other job has reported "+more.Neg().String()+" less")
				}
			}
			for _, h := range s.Doubled {
				add(h, "ANOTHER JOB REPORTS AFTER THE CUTOVER")
			}
			hours, watched, differ, doubled = hours+s.Shadowed, watched+s.Watched, differ+len(s.Differ), doubled+len(s.Doubled)
			switch name := s.Customer + " on " + s.Meter; {
			case s.Why == reconcile.ByPeriod:
				if note := s.Meter + " is billed once for each billing period, not by the hour, so in shadow mode only " +
					"its invoices can be compared"; !slices.Contains(notes, note) {
					notes = append(notes, note)
				}
			case s.Why != "":
				notes = append(notes, name+" is not compared: "+s.Why)
			case len(s.Differ) > 0 && s.Weir.Equal(s.Provider):
				notes = append(notes, fmt.Sprintf("%s has the same total of %s in weir and at the provider, so the "+
					"other job only dates the usage in other hours", name, s.Weir))
			case len(s.Differ) > 1:
				notes = append(notes, fmt.Sprintf("%s has %s in weir, and %s at the provider", name, s.Weir, s.Provider))
			}
		}
		findings += differ + doubled
		t.PrintBetween("", "")
		for _, note := range notes {
			w.Say("%s.", note)
		}
		fmt.Fprintf(w, "Lane %s: in shadow mode, the sums are equal in %d of %s with usage.", l.Lane, hours-differ, units.Plural(hours, "hour"))
		if watched > 0 {
			fmt.Fprintf(w, " After the cutover, another job has reported in %d of %s.", doubled, units.Plural(watched, "hour"))
		}
		w.Say("")
		if l.Skipped > 0 {
			w.Say("NOT COMPARED: %d of %d pairs of customer and meter. Raise --max-requests, or add --customer.",
				l.Skipped, l.Skipped+len(l.Series))
		}
	}
	if len(found.Late) > 0 {
		w.Say("\nThis usage is from before the cutover, but arrived after it. weir doesn't bill it, and the other job may have missed it:")
		t := w.Table("TENANT", "METER", "WINDOW", "LATE", "ARRIVED")
		for _, o := range found.Late {
			t.Row(o.TenantKey, o.Meter, o.From, o.Amount, o.ArrivedAt)
		}
		t.Print()
		if found.LateWindows > int64(len(found.Late)) {
			w.Say("These are the latest of %d windows. To find all, select the rows of weir.windows whose late_at is "+
				"set.", found.LateWindows)
		}
	}
	return findings
}

// Reporters is weir's count beside what other jobs have reported.
type Reporters struct {
	Lanes []LaneReporters `json:"lanes"`
	// Late is the latest usage that arrived after a cutover, for a time before it. LateWindows counts all of it.
	Late        []cutover.Overdue `json:"late"`
	LateWindows int64             `json:"late_windows"`
}

// LaneReporters is the result for one lane.
type LaneReporters struct {
	Lane string `json:"lane"`
	*reconcile.Reporters
}

// compare compares the meters that have cutovers with the provider's sums, in one lane or in all.
func compare(ctx context.Context, db *admin.Database, lane string, q reconcile.Query) (*Reporters, error) {
	if lane != "" && !db.Settings.Bills(lane) {
		return nil, action.Inputf("there is no lane %s whose provider reports sums: weir config show lists the lanes", lane)
	}
	found := &Reporters{Lanes: []LaneReporters{}, Late: []cutover.Overdue{}}
	for _, name := range db.BillingLanes(lane) {
		reconciler, err := db.Reconciler(db.Pool, name)
		if err != nil {
			return nil, err
		}
		compared, err := reconciler.CompareReporters(ctx, q)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", name, err)
		}
		if len(compared.Series)+compared.Skipped > 0 {
			found.Lanes = append(found.Lanes, LaneReporters{name, compared})
		}
	}
	for _, d := range db.All {
		late, err := cutover.ReadOverdue(ctx, d.Pool, 35*24*time.Hour, 100)
		if err != nil {
			return nil, d.Wrap(err)
		}
		if found.Late = append(found.Late, late...); len(late) > 0 {
			found.LateWindows += late[0].Of
		}
	}
	return found, nil
}
