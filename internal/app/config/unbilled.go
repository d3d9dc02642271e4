package config

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// Unbilled says what relays do with usage that no invoice bills, for each cause.
type Unbilled struct {
	// What relays do with usage that no invoice can bill, for each cause below that has no setting of its own. waive
	// writes the usage off. "waive up to 500" writes it off if it would have cost at most 500 cents, or whatever the
	// currency's smallest unit is. ask leaves each case to you. Above the amount, and if nothing is set, relays ask you,
	// except about a late remainder within write_off_up_to.
	Default string `yaml:"default"`
	// The choice for the usage of a price that was changed or removed without proration. It may also be carry, which bills
	// the usage on the next invoice if it costs no more there, or "carry or waive up to 500".
	Unprorated string `yaml:"unprorated"`
	// The choice for the usage of a subscription that was cancelled without a last invoice. It may also be carry.
	Uninvoiced string `yaml:"uninvoiced"`
	// The choice for usage that Stripe has dropped at a new price in classic billing mode, if relays can't carry it forward.
	Dropped string `yaml:"dropped"`
	// The choice for usage that came too late for its invoice, if relays can't carry it forward and weir hasn't held it.
	Late string `yaml:"late"`
	// The choice for the usage of a void invoice.
	Void string `yaml:"void"`
	// The choice for the usage of an invoice that stays a draft for over four days: waive or ask. A default with an amount
	// doesn't apply here.
	Draft string `yaml:"draft"`
	// Whose usage is free, although no invoice bills it: no_subscription for all customers without a subscription, the id
	// of a Stripe product or price for all on that plan, or no_price for every plan without the meter's price. End an
	// entry with a slash and an event name to cover only that meter. weir names all other such usage. A tenant's
	// paying = true overrules this.
	Free []string `yaml:"free"`
}

// byCause returns the causes' own settings. Each cause has the name of its setting.
func (u Unbilled) byCause() map[settle.Cause]string {
	return map[settle.Cause]string{
		settle.Unprorated: u.Unprorated,
		settle.Uninvoiced: u.Uninvoiced,
		settle.Dropped:    u.Dropped,
		settle.Late:       u.Late,
		settle.Voided:     u.Void,
		settle.Drafted:    u.Draft,
	}
}

// For returns the choice for a cause: its own setting, or else the default if the cause allows that.
func (u Unbilled) For(cause settle.Cause) string {
	own := u.byCause()[cause]
	if !settle.Choice(u.Default).Suits(cause) {
		return own
	}
	return cmp.Or(own, u.Default)
}

func (u Unbilled) validateChoices(wrong *setting.Problems) {
	check := func(name, choice string, cause settle.Cause) {
		wrong.Check(settle.Choice(choice).Suits(cause), setting.Path("usage.unbilled."+name), "%s: need %s",
			choice, setting.Text(settle.ChoicesFor(cause)))
	}
	check("default", u.Default, settle.Late) // which allows an amount, and no carry
	choices := u.byCause()
	for _, cause := range slices.Sorted(maps.Keys(choices)) {
		check(string(cause), choices[cause], cause)
	}
}
