package items

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// mostShown limits the rows of a table in a preview.
const mostShown = 20

// printPreview shows what would be done, and the command that does it.
func printPreview(a *kit.App, w kit.Text, p *admin.Preview) {
	out := p.LeftOut()
	for _, r := range out[:min(len(out), mostShown)] {
		a.Stderr.Say("item %d: %s", r.ID, r.Problem)
	}
	printMore(a.Stderr, len(out)-mostShown)
	PrintItems(a, p.Found)
	printMore(w, p.Matched-mostShown)
	switch {
	case p.Changes():
	case p.Matched == 0:
		w.Say("Nothing to do: no items match.")
		if p.Action == admin.Abandon.Name {
			w.Say("A filter selects pending items only with --state pending.")
		}
		if p.Action == admin.Resend.Name {
			w.Say("Without a change such as --payload, replace takes only rejected items. " +
				"To send quarantined items unchanged, use weir requeue.")
		}
		if p.Action == admin.Retry.Name {
			w.Say("retry takes only pending items. weir queue shows those that need another command.")
		}
		PrintEffects(w, p)
		return
	default:
		w.Say("Nothing was changed: all of these items are left out, for the reasons above.")
		return
	}
	PrintEffects(w, p)
	printCautions(w, p.Items)
	would := p.Action + " " + units.Plural(p.Ready, "item")
	if standing := p.StandingWords(); standing != "" {
		would += ", and " + standing
	}
	if len(out) > 0 {
		would += fmt.Sprintf(", and leave out %d", len(out))
	}
	PrintOffer(a, w, p, would+p.Caveat()+p.WithoutItemWords())
}

// printUncertain names the messages that weir replace leaves out, if there are any, and the command that sends them.
func printUncertain(w kit.Text, u *admin.UncertainMessages) {
	if u != nil {
		fmt.Fprintf(w, "\n%s\n", u.Warning())
		w.Say("  %s", u.Command)
	}
}

// mostCautions limits the cautions that a preview prints: those with an age differ for every item.
const mostCautions = 3

// printCautions shows each caution once, with the number of its items, beginning with the oldest item's.
func printCautions(w kit.Text, items []admin.Result) {
	var cautions []string
	count := map[string]int{}
	for _, r := range items {
		if count[r.Caution]++; r.Caution != "" && count[r.Caution] == 1 {
			cautions = append(cautions, r.Caution)
		}
	}
	rest := len(items) - count[""]
	for _, caution := range cautions[:min(len(cautions), mostCautions)] {
		w.Say("\nCAUTION (%s): %s", units.Plural(count[caution], "item"), caution)
		rest -= count[caution]
	}
	if rest > 0 {
		w.Say("… and cautions for %s: --json shows all", units.Plural(rest, "other item"))
	}
}

// metered reports whether a preview may be about usage.
func metered(p *admin.Preview) bool {
	return !p.Messages || slices.ContainsFunc(p.Moves, func(m admin.Move) bool { return m.Meter != "" })
}

// PrintEffects shows what moves, what was checked, and whose usage it is.
func PrintEffects(w kit.Text, p *admin.Preview) {
	t := w.Table("LANE", "NOW", "THEN", "ITEMS", "METER", "VALUE")
	if !metered(p) {
		t = w.Table("LANE", "NOW", "THEN", "ITEMS")
	}
	for _, m := range p.Moves {
		then := string(m.To)
		switch p.Action {
		case admin.Resend.Name:
			then = "replaced"
		case admin.Replay.Name:
			then = "sent again"
		case admin.Retry.Name:
			then = "due now"
		}
		if metered(p) {
			t.Row(m.Lane, m.From, then, m.Items, m.Meter, m.Figure())
		} else {
			t.Row(m.Lane, m.From, then, m.Items)
		}
	}
	printFirst(w, "\n", t)
	printChecks(w, p.Checks)
	t = w.Table("CUSTOMER", "TENANT", "ITEMS", "METER", "VALUE")
	for _, b := range p.Bills {
		t.Row(b.Customer, b.Tenant, b.Items, b.Meter, b.Figure())
	}
	printFirst(w, "\n", t)
}

func printChecks(w kit.Text, checks []admin.Answer) {
	t := w.Table()
	for _, c := range checks {
		t.Row(c.Question, c.Answer)
	}
	printFirst(w, "\n", t)
}

// printFirst prints the first rows of a table after a text, unless it has none.
func printFirst(w kit.Text, before string, t *kit.Table) {
	all := len(t.Rows)
	t.Rows = t.Rows[:min(all, mostShown)]
	t.PrintBetween(before, "")
	printMore(w, all-mostShown)
}

// PrintOffer says what a stored preview would do, and the command that does it.
func PrintOffer(a *kit.App, w kit.Text, p *admin.Preview, would string) {
	printOutOfOrder(w, p.OutOfOrder)
	w.Say("\nWould %s. Nothing was changed. To do exactly this, run within 10 minutes:", would)
	fmt.Fprintln(w, " ", a.Kept(p.Verb(), p.Token))
	if p.Risky > 0 && p.Messages {
		w.Say("Add --may-arrive-twice, if you accept that %s may arrive twice.", units.Plural(p.Risky, "message"))
	} else if p.Risky > 0 {
		w.Say("Add --may-bill-twice, if you accept that risk for %s.", units.Plural(p.Risky, "item"))
	}
}

// printOutOfOrder warns of items that would arrive after later ones, if there are any.
func printOutOfOrder(w kit.Text, o *admin.OutOfOrder) {
	if o != nil {
		w.Say("\nOUT OF ORDER: %s", o.Warning())
	}
}

func printMore(w kit.Text, n int) {
	if n > 0 {
		w.Say("… and %d more", n)
	}
}

// printFindings shows what the provider's records prove.
func printFindings(a *kit.App, w kit.Text, f *admin.Preview) {
	if len(f.Items) == 0 {
		w.Say("Nothing to do: no item is uncertain.")
		return
	}
	say := map[reconcile.Verdict]string{
		reconcile.Counted: "counted", reconcile.NotCounted: "not counted", reconcile.CannotTell: "unclear", reconcile.Reported: "refused",
	}
	provider, heading := a.Settings.Provider(""), "EVIDENCE"
	billed := slices.ContainsFunc(f.Items, func(e admin.Result) bool { return a.Settings.Bills(e.Lane) })
	if billed {
		heading = "BY " + strings.ToUpper(provider)
	}
	t := w.Table("ID", "LANE", heading, "RECOVER AS", "WHY")
	as := map[machine.State]int{}
	for i, e := range f.Items {
		as[e.To]++
		if i < mostShown {
			t.Row(e.ID, e.Lane, say[e.Verdict], string(e.To), cmp.Or(e.Problem, e.Why))
		}
	}
	t.Print()
	if more := len(f.Items) - mostShown; more > 0 {
		w.Say("… and %d more: --json shows all", more)
	}
	if f.Ready > 0 {
		PrintEffects(w, f)
		PrintOffer(a, w, f, fmt.Sprintf("recover %s: %d accepted, %d sent again, %d rejected", units.Plural(f.Ready, "item"),
			units.Count(as[machine.Accepted]), units.Count(as[machine.Pending]), units.Count(as[machine.Rejected])))
	}
	if undecided := as[machine.None]; undecided > 0 && !billed {
		w.Say("weir can't check %s against a provider's sums. Look at the destination to see what has arrived, then run weir "+
			"recover with --as.", units.Plural(undecided, "item"))
	} else if undecided > 0 {
		w.Say("%s's sums don't show yet what became of %s. The column WHY says when to try again, or what to look for.",
			provider, units.Plural(undecided, "item"))
	}
	if f.Skipped > 0 {
		w.Say("Skipped %s to %s, so some items weren't checked. Resolve the checked items and run the command again, "+
			"or raise --max-requests.", units.Plural(f.Skipped, "request"), provider)
	}
}
