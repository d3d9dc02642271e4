package usage

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/engine/unbilled"
)

func heldDesk() kit.Desk {
	return kit.Desk{
		Title: "Held usage",
		Cases: heldCases,
		Commands: map[string]kit.Button{
			"set customer":    {Verb: "set customer", New: setCustomerCommand},
			"usage write-off": {Verb: "write off", New: writeOffCommand},
		},
	}
}

const noCustomer = "no_customer"

func heldCases(ctx context.Context, db *admin.Database) (all []kit.Case, err error) {
	found, err := unbilled.ReadHeld(ctx, db, "", kit.MostCases)
	for _, h := range found {
		c := kit.Case{
			Subject: problem.Subject{Tenant: h.Tenant, Meter: h.Meter},
			Amount:  h.Amount,
			Why:     count.HeldFor(h.Reason).InLane(h.RowLane).Title,
		}
		if h.Reason == noCustomer {
			flags := url.Values{"tenant": {h.Tenant}, "lane": {h.Lane}}
			c.Choices = append(c.Choices, kit.Choice{Command: "set customer", Flags: flags, Asks: "customer"})
		}
		flags := url.Values{"tenant": {h.Tenant}, "meter": {h.Meter}, "held": {h.Reason}}
		c.Choices = append(c.Choices, kit.Choice{Command: "usage write-off", Flags: flags})
		all = append(all, c)
	}
	return all, err
}

func setCustomerCommand() *kit.Command {
	c := &kit.Command{
		Short:   "Bill this tenant's usage to a customer",
		Long:    "weir adds a row to weir.customers. It holds for the usage that waits, and for all that follows.",
		Confirm: action.Signed,
	}
	tenant := c.String("tenant", "", "")
	lane := c.String("lane", "", "")
	customer := c.String("customer", "", "")
	c.Check = func(*kit.App) error {
		if n := utf8.RuneCountInString(*customer); *tenant == "" || n < 1 || n > 100 {
			return action.Inputf("enter the customer's id at the provider, of up to 100 characters")
		}
		return nil
	}
	c.Run = func(ctx context.Context, a *kit.App) error {
		waits, err := unbilled.ReadHeld(ctx, a.DB, *tenant, kit.MostCases)
		waits = slices.DeleteFunc(waits, func(h unbilled.Held) bool { return h.Reason != noCustomer || h.Lane != *lane })
		if len(waits) == 0 {
			return cmp.Or(err, errors.New("no usage of this tenant waits for a customer"))
		}
		words := action.Selection("tenant", *tenant, "lane", *lane, "customer", *customer)
		var parts []unbilled.Part
		for _, h := range waits {
			parts = append(parts, unbilled.PartOf(h.Meter, h.Tenant, h.Amount, 1))
		}
		a.Action.Note(unbilled.Effect("billed", parts))
		err = a.Action.Try(ctx, a.DB, words, func(tx pgx.Tx) error {
			a.Action.Show(words, waits)
			return unbilled.SetCustomer(ctx, tx, *tenant, *lane, *customer)
		})
		if err != nil {
			return err
		}
		w := a.Result(waits)
		t := w.Table("TENANT", "CUSTOMER", "METER", "HELD")
		for _, h := range waits {
			t.Row(h.Tenant, *customer, h.Meter, h.Amount)
		}
		t.Print()
		a.Conclude(w, "The tenant has this customer now.")
		return nil
	}
	return c
}
