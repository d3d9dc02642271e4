package switching

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// cutover holds the flags of weir usage cutover.
type options struct {
	request
	at                string
	spread, noInvoice bool
}

func cutoverCommand() *kit.Command {
	var o options
	c := &kit.Command{
		Use:   "cutover [METER...]",
		Short: "Choose who bills a meter from a given hour: weir, your old job, or another lane",
		Long: `Choose who bills a meter's usage from a full hour on: weir, your old reporting job, or another
lane. What counts is when the usage happened, not when it arrives. For max and unique meters, a
cutover takes effect with each tenant's next billing period.

Without --at, the command shows who bills what. With --at, weir bills from that hour on. With --at
and --back, weir stops billing at that hour, and only counts. A cutover replaces any that were
planned for the same hour or later. It is made in all databases. If the command is interrupted,
repeat it.

To move a meter to another provider, add that lane to the settings, and restart the relays. If
its customers have other ids, insert them:

  INSERT INTO weir.customers (tenant_key, exporter, customer)
  VALUES ('cus_A', 'metronome', 'acme');

--copy-to lets you try the new provider, and --to moves the meter and ends the copies. Afterwards,
set the meter's lane, event and customers in the settings, so that weir learns billing periods
from the new provider. Once a meter has had a cutover, changing only its setting lane doesn't
move it. If the meter's aggregate is last, move each tenant at its renewal. Otherwise both
providers bill that period.

The preview shows the result and prints a token. --yes --token --reason makes the cutover.`,
		Example: `  weir usage cutover tokens --at 2026-03-01T14:00:00Z
  weir usage cutover tokens --at 2026-03-02T09:00:00Z --back --tenant acme
  weir usage cutover tokens --at 2026-03-10T00:00:00Z --copy-to metronome \
    --copy-event token_usage --copy-does-not-invoice
  weir usage cutover tokens --at 2026-04-01T00:00:00Z --to metronome --event token_usage`,
		Args:    cobra.ArbitraryArgs,
		Confirm: action.Signed,
		Check:   o.check,
		On:      kit.AllDatabases,
		Run:     o.run,
	}
	c.StringVar(&o.at, "at", "", "full hour at which the cutover takes effect, as a `time` such as 2026-03-01T14:00:00Z")
	c.StringArrayVar(&o.Tenants, "tenant", nil, "only this `tenant_key`; repeatable (default: all tenants)")
	c.BoolVar(&o.Back, "back", false, "stop billing: another job reports from then on")
	c.StringVar(&o.Lane, "to", "", "`lane` that bills from then on (default: the meter's own lane)")
	c.StringVar(&o.Event, "event", "", "`name` of the provider's meter in that lane (default: the meter's own name)")
	c.StringVar(&o.Customers, "customers", "", "`source` of that lane's customers, tenant or table, as in usage.meters (default: as the meter has it)")
	c.StringVar(&o.CopyLane, "copy-to", "", "second `lane` that gets each item too")
	c.StringVar(&o.CopyEvent, "copy-event", "", "`name` of the provider's meter in the second lane (default: the meter's own name)")
	c.BoolVar(&o.noInvoice, "copy-does-not-invoice", false, "confirm that nobody gets an invoice from the second lane")
	c.BoolVar(&o.spread, "spread", false, "make no new cutover, but copy the newest ones to the databases that lack them")
	c.BoolVar(&o.MayBillTwice, "may-bill-twice", false, "accept the risks that the preview names, such as a time in the past")
	return c
}

func (o *options) check(a *kit.App) (err error) {
	o.Meters = a.Args
	routed := cmp.Or(o.Lane, o.Event, o.Customers, o.CopyLane, o.CopyEvent) != ""
	switch {
	case o.at == "" && (routed || o.Back || len(o.Tenants) > 0 || a.Action.Yes && !o.spread):
		return action.Inputf("name the hour at which the cutover takes effect: add --at")
	case o.at != "" && o.spread:
		return action.Inputf("--spread only copies existing cutovers, so it takes no --at: leave one of the two out")
	case o.at != "" && len(o.Meters) == 0:
		return action.Inputf("name the meters that the cutover is for")
	case o.Back && routed:
		return action.Inputf("after --back, no lane gets the usage: leave out --to, --event, --customers, --copy-to and " +
			"--copy-event")
	case slices.Contains(o.Tenants, ""):
		return action.Inputf("--tenant is empty: name a tenant_key, or leave the flag out for all tenants")
	case !slices.Contains([]string{"", "tenant", "table"}, o.Customers):
		return action.Inputf("--customers %q: use tenant or table", o.Customers)
	case o.CopyLane == "" && o.CopyEvent != "":
		return action.Inputf("--copy-event needs --copy-to")
	case o.CopyLane != "" && !o.noInvoice:
		return action.Inputf("customers would pay twice if the lane of --copy-to sent invoices too: make sure that it " +
			"doesn't, and add --copy-does-not-invoice")
	}
	if o.at != "" {
		if o.At, err = time.Parse(time.RFC3339, o.at); err != nil || o.At.IsZero() {
			return action.Inputf("--at %q: write a time as in 2026-03-01T14:00:00Z", o.at)
		}
	}
	return nil
}

func showCutovers(ctx context.Context, a *kit.App) error {
	all, err := read(ctx, a.DB, a.Args)
	if err != nil {
		return err
	}
	w := a.Result(all)
	printSchedules(w, all.Schedules)
	for _, c := range all.Changes {
		w.Say("Database %s lacks the newest cutovers of %s. To copy them there, run weir usage cutover --spread.",
			c.Database, c.Meter)
	}
	return kit.Findings(len(all.Changes))
}

func printSchedules(w kit.Text, schedules []cutover.Schedule) {
	t := w.Table("METER", "TENANT", "FROM", "BILLED BY")
	var periodic []string
	for _, s := range schedules {
		lane := func(r *cutover.Route) string {
			if r.Lane == s.Own.Lane {
				r = &s.Own
			}
			return fmt.Sprintf("lane %s, as %s", r.Lane, cmp.Or(r.Payload["feature"], r.Payload["meter"], s.Meter))
		}
		if len(s.Cutovers) == 0 {
			s.Cutovers = []cutover.Cutover{{Route: &s.Own}}
		} else if s.Aggregate == "max" || s.Aggregate == "unique" {
			periodic = append(periodic, s.Meter)
		}
		for _, c := range s.Cutovers {
			from, by := "the start", "another job; weir only counts"
			if !c.At.IsZero() {
				from = units.Time(c.At)
			}
			if c.Route != nil {
				by = lane(c.Route)
			}
			if c.Copy != nil {
				by += "; copied to " + lane(c.Copy)
			}
			t.Row(s.Meter, cmp.Or(c.TenantKey, "(all)"), from, by)
		}
	}
	t.PrintOr("No meter is in shadow mode or has a cutover.")
	for _, meter := range periodic {
		w.Say("%s is billed once for each billing period. So whoever reports the meter at the start of a tenant's "+
			"period must report that whole period.", meter)
	}
}

func (o *options) run(ctx context.Context, a *kit.App) error {
	if o.at == "" && !o.spread {
		return showCutovers(ctx, a)
	}
	c, err := cutOver(ctx, a.DB, o.request, &a.Action)
	if err != nil {
		return err
	}
	w := a.Result(c)
	printSchedules(w, c.Schedules)
	for _, change := range c.Changes {
		if change.Windows > 0 {
			w.Say("weir will send %s of %s that %s already counted, with a total of %s.",
				units.Plural(change.Windows, "window"), change.Meter, cmp.Or(change.Database, "it")+" has", change.Amount)
		}
	}
	switch {
	case len(c.Changes) == 0:
		w.Say("That cutover is already in place. There is nothing to do.")
	case c.Done:
		w.Say("The cutover is made. Any other job on the same meter must report only the usage for which the SQL " +
			"function weir.bills() is false.")
	default:
		for _, risk := range slices.Concat(c.Warnings, c.Risks) {
			w.Say("WARNING: %s.", risk)
		}
		if len(c.Risks) > 0 && !o.MayBillTwice {
			w.Say("To accept that usage may be billed twice, add --may-bill-twice.")
		}
		a.Offer(w, "Nothing was changed. To do it:")
	}
	return nil
}
