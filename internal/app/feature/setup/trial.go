package setup

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/propose"
	"github.com/weir-relay/weir/internal/base/units"
)

// showTrial prints what a proposal would have billed, and the rows that would have billed nobody.
func showTrial(w kit.Text, p *propose.Proposal) {
	trial := p.Trial
	if trial == nil {
		return
	}
	tried := "the table's " + rowCount(trial.Rows)
	if trial.Sampled {
		tried = "a sample of " + rowCount(trial.Rows)
	}
	if !trial.To.IsZero() {
		tried += fmt.Sprintf(" from %s to %s", trial.From.Format(time.DateOnly), trial.To.Format(time.DateOnly))
	}
	switch {
	case trial.Customers == 0:
		w.Say("Tried on %s, this would have billed nobody.", tried)
	case p.At == "":
		w.Say("Tried on %s. These are the counters' current totals. weir bills only their increases from now on:", tried)
	default:
		w.Say("Tried on %s, this would have billed:", tried)
	}
	header := []any{"  CUSTOMER"}
	for _, m := range p.Meters {
		header = append(header, m.Name)
	}
	t := w.Table(header...)
	addRow := func(who string, amounts []string) {
		row := []any{"  " + who}
		for _, amount := range amounts {
			row = append(row, units.Thousands(amount))
		}
		t.Row(row...)
	}
	for _, bill := range trial.Largest {
		addRow(bill.Customer, bill.Amounts)
	}
	if trial.Customers > 1 {
		addRow(fmt.Sprintf("(all %d)", trial.Customers), trial.Totals)
	}
	t.PrintBetween("", "")
	if trial.LeftOut > 0 {
		w.Say("The condition leaves out %s, which wouldn't be billed.", rowCount(trial.LeftOut))
	}
	showRowsWithoutCustomer(w, p)
	if trial.Warning != "" {
		w.Say("Warning: nobody would be billed, since %s. If you have no paying customer yet, that may be right.", trial.Warning)
	}
	fmt.Fprintln(w)
}

func showRowsWithoutCustomer(w kit.Text, p *propose.Proposal) {
	trial := p.Trial
	matching := trial.Rows - trial.LeftOut
	if trial.Free+trial.UnknownTenant == 0 {
		if matching > 0 {
			w.Say("Every row belongs to a customer.")
		}
		return
	}
	w.Say("No customer was found for %s of %s:", units.Thousands(fmt.Sprint(trial.Free+trial.UnknownTenant)), rowCount(matching))
	if trial.Free > 0 {
		w.Say("  %s of tenants who don't pay, which are free", rowCount(trial.Free))
	}
	switch {
	case trial.UnknownTenant == 0:
	case trial.ExampleTenant == "":
		w.Say("  %s without a tenant. Check --tenant, or leave them out with --where", rowCount(trial.UnknownTenant))
	default:
		w.Say("  %s whose tenant isn't in %s, such as %q. Check --tenant and --customer",
			rowCount(trial.UnknownTenant), cmp.Or(p.TenantKey, p.View), trial.ExampleTenant)
	}
}

func rowCount(n int64) string { return units.Plural(n, "row") }

// billsNobody reports whether a proposal would change the settings, although its trial refuses it. A conversion only
// goes on with what is billed today.
func (s *site) billsNobody(p *propose.Proposal) bool {
	return p.Trial != nil && p.Trial.Refusal != "" && p.Settings != s.text && !p.Convert
}

// refuse ends a run whose proposal would have billed nobody. Only a run that was to apply it fails.
func refuse(w kit.Text, p *propose.Proposal, apply bool, globals string) error {
	const unless = "To apply the settings anyway, add --allow-no-bills"
	if apply {
		return fmt.Errorf("nothing was changed, since nobody would be billed: %s. %s", p.Trial.Refusal, unless)
	}
	w.Say("NOBODY WOULD BE BILLED, so weir won't apply this: %s.", p.Trial.Refusal)
	w.Say("%s.", unless)
	w.Say("Nothing was changed. Correct the wrong guess in this command, and run it:\n  %s", p.Command()+globals)
	return nil
}
