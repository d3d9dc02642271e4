package bills

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/feature/items"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// reconcileCommand returns weir reconcile, which compares accepted items with the provider's own sums.
func reconcileCommand() *kit.Command {
	var r reconciliation
	c := &kit.Command{
		Use:   "reconcile",
		Short: "Compare accepted items with the provider's own sums",
		Long: `Compare what weir has sent with the provider's own sums, for each customer, meter and hour.

By default this covers the hours in which accepted items wait for confirmation. With
--customer, --meter and --from it covers every hour from then on, even if only somebody else
reported usage. Each request covers 100 hours of a customer on a meter, and counts towards
the provider's limit on requests.

Nothing changes without --apply. With it, the items of hours whose sums agree are confirmed,
and hours that differ are recorded. A relay with reconcile.enabled does the same by itself.

With several databases, the provider's sums are always compared with the total of all.
--acknowledge, --missing and --undo then need --database.

weir reconcile list shows the recorded differences without asking the provider.

If the provider has dropped events of raw usage, --bill-shortfalls sends the amount that it
lacks, for all recorded hours whose sums have stayed the same for reconcile.interval. It
shows a preview first.

Once you know why an hour differs, select only that hour and add one of these:
  --acknowledge   the provider has more than weir sent, and you accept that it is billed
  --missing IDS   the provider dropped these accepted items: mark them rejected. To bill
                  their usage, run weir replace
  --undo NUMBER   take back an acknowledgement
Each one first shows a preview. --yes --token does what the preview showed, or nothing if
the hour has changed since.`,
		Example: `  weir reconcile --customer cus_42 --meter tokens --from 2026-11-01T00:00:00Z
  weir reconcile --apply
  weir reconcile --bill-shortfalls
  weir reconcile --customer cus_42 --meter tokens --from 2026-11-01T10:00:00Z --to 2026-11-01T11:00:00Z \
      --missing 4711`,
		Args: func(c *cobra.Command, args []string) error {
			answer := action.Answer{Yes: c.Flags().Changed("yes"), Given: c.Flag("token").Value.String()}
			return cobra.NoArgs(c, answer.TakeToken(args))
		},
		Confirm: action.Signed,
		Check:   r.check,
		On:      kit.AllDatabases,
		Run:     r.run,
	}
	c.StringVar(&r.lane, "lane", "", "only this `lane` (default: all Stripe and Metronome lanes)")
	c.StringVar(&r.Customer, "customer", "", "only this `customer`, as the items name it")
	c.StringVar(&r.Meter, "meter", "", "only the meter with this `event_name`")
	c.HoursVar(&r.Query, "only hours from this `time` on, such as 2026-11-01T00:00:00Z")
	c.BoolVar(&r.apply, "apply", false, "confirm items whose sums agree, and record differences; without --apply, only show them")
	c.BoolVar(&r.known, "acknowledge", false, "accept the provider's surplus in the selected hour as explained")
	c.Int64SliceVar(&r.missing, "missing", nil, "reject the items with these `ids`, which the provider lacks in the selected hour")
	c.BoolVar(&r.bill, "bill-shortfalls", false, "send the raw usage that the provider lacks, in all selected hours")
	c.Int64Var(&r.undo, "undo", 0, "take back the acknowledgement with this `number`")
	c.BoolVar(&r.all, "all", false, "also show the hours that agree")
	c.Commands = []*kit.Command{driftsCommand()}
	return c
}

type reconciliation struct {
	lane string
	reconcile.Query
	apply   bool
	all     bool
	known   bool    // --acknowledge
	missing []int64 // --missing
	bill    bool    // --bill-shortfalls
	undo    int64
}

// decides reports whether the flags say why an hour differs.
func (r *reconciliation) decides() bool { return r.known || len(r.missing) > 0 }

func (r *reconciliation) check(a *kit.App) error {
	a.Action.TakeToken(a.Args)
	switch acts := r.decides() || r.undo != 0 || action.IsToken(a.Action.Given); {
	case r.bill && (r.apply || r.decides() || r.undo != 0):
		return action.Inputf("--bill-shortfalls can't be combined with --apply, --acknowledge, --missing or --undo: run it alone")
	case r.bill:
		return a.Action.Check()
	case r.known && len(r.missing) > 0, r.undo != 0 && r.decides():
		return action.Inputf("use only one of --acknowledge, --missing and --undo: --acknowledge if the provider has other usage too, --missing if it has dropped items")
	case acts && r.apply:
		return action.Inputf("--apply can't be combined with --acknowledge, --missing or --undo: run it afterwards")
	case acts:
		_, err := a.URL() // they need --database
		return cmp.Or(a.Action.Check(), err)
	case a.Action.Yes || a.Action.Given != "":
		return action.Inputf("--yes and --token need --acknowledge, --missing or --undo: to confirm items whose sums agree, use --apply")
	}
	return nil
}

func (r *reconciliation) run(ctx context.Context, a *kit.App) error {
	if len(r.missing) > 0 {
		if done, err := r.reportRejected(ctx, a); done || err != nil {
			return err
		}
	}
	switch {
	case r.bill:
		return r.billShortfalls(ctx, a)
	case r.undo != 0:
		return undo(ctx, a, r.undo)
	case a.Action.Given != "":
		return items.Apply(ctx, a, false, r.fits)
	case r.decides():
		return r.decide(ctx, a)
	}
	r.ReportOnly = true
	found, err := a.DB.Compare(ctx, r.lane, r.Query, r.apply)
	if err != nil {
		return err
	}
	return kit.Findings(r.print(a.Result(map[string]any{"applied": r.apply, "lanes": found}), a.DB.Settings, found))
}

// print returns the number of findings.
func (r *reconciliation) print(w kit.Text, settings *config.Config, lanes []admin.LaneExamination) (differ int) {
	for _, l := range lanes {
		count := map[reconcile.Status]int{}
		items, provider := 0, settings.Provider(l.Lane)
		t := w.Table("HOUR", "CUSTOMER", "METER", "FORMULA", "WEIR", strings.ToUpper(provider), "RESULT", "POSSIBLE CAUSE")
		for i := range l.Comparisons {
			f := &l.Comparisons[i]
			count[f.Status]++
			if f.Status == reconcile.Agrees {
				items += f.Items
				if !r.all && f.Why == "" { // an hour that was corrected says so
					continue
				}
			}
			t.Row(f.Hour, f.Customer, f.Meter, f.Formula,
				f.Expected, f.Found, standing(f, provider),
				explained(f.Status == reconcile.Differs && f.Side() == "provider", f.Why, f.Candidates))
		}
		t.PrintBetween("", "\n")
		w.Say("lane %s: %s compared with %s: %d agree, %d differ, %d unclear, %d in flight.", l.Lane,
			units.Plural(len(l.Comparisons), "hour"), units.Plural(l.Requests, "request"), units.Count(count[reconcile.Agrees]),
			units.Count(count[reconcile.Differs]), units.Count(count[reconcile.Unclear]), units.Count(count[reconcile.InFlight]))
		for customer, items := range sorted.Map(l.Dropped) {
			w.Say("%s has never had the customer %s, so it has dropped that customer's events. weir has marked %s as "+
				"rejected. Run weir queue to see how to send the usage to the right customer.",
				provider, customer, units.Plural(items, "item"))
		}
		open := slices.DeleteFunc(slices.Clone(l.Comparisons), func(f reconcile.Comparison) bool { return l.Dropped[f.Customer] > 0 })
		for _, advice := range driftAdvice(open) {
			w.Say("%s", advice)
		}
		if n := count[reconcile.Forgotten]; n > 0 {
			w.Say("%s can't be compared any more, since weir may have removed old items: see docs/operate/retention.md.",
				units.Plural(n, "hour"))
		}
		// A meter that can't be compared is a finding if it was asked for by name.
		differ += count[reconcile.Differs] + count[reconcile.Unclear] + min(l.Incomparable[r.Meter], 1)
		skipped := l.Skipped
		for meter, requests := range sorted.Map(l.Incomparable) {
			skipped -= requests
			w.Say("Meter %s can't be compared: %s has no such meter, or doesn't take the sum, count or last value of its events.", meter, provider)
		}
		if skipped > 0 {
			w.Say("Some hours weren't compared, since that would take %s: raise --max-requests.",
				units.Plural(skipped, "more request"))
		}
		switch {
		case r.apply:
			w.Say("Confirmed %s.", units.Plural(l.Confirmed, "item"))
		case items > 0:
			w.Say("Would confirm %s. Nothing was changed. To do it, add --apply.", units.Plural(items, "item"))
		}
	}
	return differ
}

// standing returns the result of a comparison in words.
func standing(f *reconcile.Comparison, provider string) string {
	switch {
	case f.Status == reconcile.Differs && f.Side() == "provider":
		return provider + " has " + f.Found.Sub(f.Expected).String() + " more"
	case f.Status == reconcile.Differs:
		return "weir has " + f.Expected.Sub(f.Found).String() + " more"
	case f.Status == reconcile.Unclear:
		return "unclear"
	case f.Status == reconcile.InFlight:
		return "in flight"
	}
	return string(f.Status)
}
