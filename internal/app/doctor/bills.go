package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// bills is the check of weir doctor for usage that weir knows the provider to bill wrongly, or not at all.
func (d *Doctor) bills(ctx context.Context) {
	const check = "bills"
	var billing []string
	for name, lane := range d.Config.Lanes {
		if lane.Type == "stripe" || lane.Type == "metronome" {
			billing = append(billing, name)
		}
	}
	d.invoices(ctx)
	wrong, err := machine.CountMisbilled(ctx, d.db, billing)
	if err != nil {
		d.trouble(check, err)
		return
	}
	if wrong.Waiting > 0 {
		d.add(check, Fail, "weir queue says why, and what to do", "%s may go unbilled until a person acts", units.Plural(wrong.Waiting, "item"))
	}
	if wrong.Unrecorded != "" {
		d.add(check, Fail, "end the transaction, or correct or drop the constraint or trigger, that keeps weir from writing weir.combinations", "%s", sanitize.Line(wrong.Unrecorded))
	}
	if wrong.Differing > 0 {
		d.add(check, Fail, "weir reconcile list shows the hours", "Stripe's sums differ from weir's in %s", units.Plural(wrong.Differing, "hour"))
	}
	if wrong.Dropped > 0 {
		d.add(check, Fail, "weir reconcile list shows its reports; weir reconcile --apply finds the hours that lack usage",
			"Stripe has dropped %s after accepting, and weir may still take the items for accepted", units.Plural(wrong.Dropped, "event"))
	}
}
