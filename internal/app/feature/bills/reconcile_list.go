package bills

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
)

// driftsCommand returns weir reconcile list, which lists the differences and failures that weir status counts.
func driftsCommand() *kit.Command {
	var l reconcile.Listing
	c := &kit.Command{
		Use:   "list",
		Short: "List recorded differences, and failures that Stripe has reported",
		Long: `List the hours in which a provider's sums differed from weir's at the last comparison, and the
failures that Stripe has reported and nobody has resolved. weir status counts these. The list
covers all lanes, even those that are no longer configured. It doesn't ask a provider.`,
		On: kit.AllDatabases,
		Run: func(ctx context.Context, a *kit.App) error {
			return kit.Each[*Noted]{
				Do: func(ctx context.Context, db *admin.Database) (*Noted, error) { return readNoted(ctx, db, l) },
				Print: func(w kit.Text, n *Noted) {
					printDrifts(a, w, n.Drifts)
					printFailures(w, n.Failures)
					if len(n.Drifts)+len(n.Failures) == 0 {
						w.Say("No difference or failure is recorded.")
					}
					if n.More {
						w.Say("There are more: raise --limit, or add --lane.")
					}
				},
				Patience: time.Minute,
			}.Run(ctx, a)
		},
	}
	c.StringVar(&l.Exporter, "lane", "", "only this `lane`, configured or not (default: all)")
	c.BoolVar(&l.Resolved, "resolved", false, "also list resolved differences and failures")
	c.PositiveVar(&l.Limit, "limit", 100, "maximum number of hours, and of failures, oldest first")
	return c
}

func printDrifts(a *kit.App, w kit.Text, drifts []reconcile.Drift) {
	if len(drifts) == 0 {
		return
	}
	t := w.Table("LANE", "HOUR", "CUSTOMER", "METER", "WEIR", strings.ToUpper(a.Settings.Provider("")), "STATE", "POSSIBLE CAUSE")
	gone := false
	for _, d := range drifts {
		state := "open"
		switch {
		case d.Repaired && d.AcknowledgedBy != nil:
			state = fmt.Sprintf("repaired by %s: %s", *d.AcknowledgedBy, *d.AcknowledgeReason)
		case d.Acknowledgement != nil && d.AcknowledgedBy != nil:
			state = fmt.Sprintf("acknowledged by %s: %s (--undo %d)", *d.AcknowledgedBy, *d.AcknowledgeReason, *d.Acknowledgement)
		case d.ResolvedAt != nil:
			state = "resolved"
		}
		lane := d.Exporter
		if a.Settings.Lanes[lane] == nil {
			lane, gone = lane+" *", true
		}
		t.Row(lane, d.Hour, d.Customer, d.Meter, d.Expected, d.Found, state,
			explained(d.Side == "provider", d.Why, d.Candidates))
	}
	t.Print()
	if gone {
		w.Say("* this lane isn't in the configuration, so its hours are no longer compared")
	}
	w.Say("")
}

func printFailures(w kit.Text, failures []reconcile.ReportedItem) {
	t := w.Table("LANE", "REPORTED", "REPORT", "CONCERNS", "FAILURE")
	for _, f := range failures {
		what := units.Plural(f.Events, "unnamed event")
		if f.Item != nil {
			what = fmt.Sprintf("item %d (%s)", *f.Item, *f.State)
		}
		t.Row(f.Exporter, f.ReportedAt, f.Event, what, f.Detail)
	}
	t.PrintBetween("", "\n")
}

// explained returns what could have caused a difference. It names items only if no other cause is as likely.
// surplus says that the provider has more than weir.
func explained(surplus bool, why string, candidates []reconcile.Candidate) string {
	switch {
	case why != "":
		return why
	case len(candidates) == 0 && surplus:
		return "no item explains it: somebody else may report usage to this meter"
	}
	var names []string
	for _, c := range candidates {
		names = append(names, fmt.Sprintf("%s (%s)", candidateName(c), c.State))
	}
	if more := len(names) - 3; more > 0 {
		names = append(names[:3], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}

// candidateName returns the id of a candidate, and its database if there are several.
func candidateName(c reconcile.Candidate) string {
	if c.Database == "" {
		return fmt.Sprint(c.ID)
	}
	return fmt.Sprintf("%d in %s", c.ID, c.Database)
}

// Noted holds what earlier comparisons and Stripe's reports have left for a person to settle.
type Noted struct {
	Drifts   []reconcile.Drift        `json:"drifts"`
	Failures []reconcile.ReportedItem `json:"failures"`
	More     bool                     `json:"more"`
}

// readNoted returns at most l.Limit drifts and as many failures. It doesn't ask a provider.
func readNoted(ctx context.Context, db *admin.Database, l reconcile.Listing) (*Noted, error) {
	want := l.Limit
	l.Limit++ // to know whether there are more
	drifts, err := reconcile.Drifts(ctx, db, l)
	if err != nil {
		return nil, err
	}
	failures, err := reconcile.ReportedFailures(ctx, db, l)
	if err != nil {
		return nil, err
	}
	return &Noted{drifts[:min(want, len(drifts))], failures[:min(want, len(failures))], len(drifts) > want || len(failures) > want}, nil
}
