// Package apptest has the commands for the tests of an application, and for a test of Stripe's account.
package apptest

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/rehearsal"
)

// Feature returns its commands.
func Feature() kit.Feature {
	return kit.Feature{Commands: kit.Commands{kit.Try: {
		kit.Group("test", "Check weir against Stripe, or prepare and read a test database",
			resetCommand(), cloneCommand(), billedCommand(), stripeCommand()),
	}}}
}

const onlyTests = `

You can use production's weir.yaml, and name the test database with --database-url. The API key's file
needn't exist. The command refuses to run with a live key, or on a database in which any meter, item
or relay is in live mode.`

func resetCommand() *kit.Command {
	return &kit.Command{
		Use:   "reset",
		Short: "Migrate a test database, and empty weir's tables",
		Long: `Migrate a test database, and delete all usage, items, customers and limits from weir's tables.
Run it as the schema's owner. If your test framework has copied the database, this command also
makes the copy usable.

It applies usage.tables, also after your framework has reloaded its schema. Rows that are already in
your tables aren't billed, so empty the tables before this command, and load fixtures after it.` + onlyTests,
		Run: func(ctx context.Context, a *kit.App) error {
			if err := rehearsal.Reset(ctx, a.DB); err != nil {
				return err
			}
			a.Result(map[string]bool{"reset": true}).Say("Emptied weir's tables.")
			return nil
		},
	}
}

func cloneCommand() *kit.Command {
	return &kit.Command{
		Use:   "clone NAME",
		Short: "Copy a test database with its rows",
		Long: `Copy a test database with its rows to the new database NAME on the same server. Relays send from
the copy without weir adopt. Nobody may be connected to the original.` + onlyTests,
		Args: cobra.ExactArgs(1),
		On:   kit.SettingsOnly,
		Run: func(ctx context.Context, a *kit.App) error {
			if _, err := a.URL(); err != nil {
				return err
			}
			if _, err := rehearsal.Clone(ctx, a.Settings, a.Args[0], a.Log()); err != nil {
				return err
			}
			a.Result(map[string]string{"database": a.Args[0]}).Say("Created the database %s.", a.Args[0])
			return nil
		},
	}
}

func billedCommand() *kit.Command {
	var customer string
	c := &kit.Command{
		Use:   "billed",
		Short: "Count all usage now, and print what customers would be billed",
		Long: `Count and enqueue all usage of a test database now, and print each customer's quantities, over all
billing periods and by dimension. Then list the messages for the other lanes. It needs no relay
or sandbox, and sends nothing. It assumes that every customer has a subscription. The exit code is 3
if anything would never be sent or billed, such as a message for a misspelt lane.` + onlyTests,
		Run: func(ctx context.Context, a *kit.App) error {
			bill, err := rehearsal.Billed(ctx, a.DB)
			if err != nil {
				return err
			}
			if customer != "" {
				bill.Lines = slices.DeleteFunc(bill.Lines, func(l rehearsal.Line) bool { return l.Customer != customer })
				bill.Messages = []rehearsal.Message{}
			}
			w := a.Result(bill)
			t := w.Table("CUSTOMER", "METER", "QUANTITY", "LANE", "DIMENSIONS")
			for _, l := range bill.Lines {
				if len(l.Shares) > 1 {
					t.Row(l.Customer, l.Meter, l.Quantity, l.Lane, "(total)")
				}
				for _, s := range l.Shares {
					t.Row(l.Customer, l.Meter, s.Quantity, l.Lane, cmp.Or(s.Dimensions.String(), "(none)"))
				}
			}
			t.PrintOr("Nothing would be billed.")
			if len(bill.Messages) > 0 {
				w.Say("")
				t = w.Table("LANE", "TENANT", "KIND", "SUBJECT", "ORDER KEY")
				for _, m := range bill.Messages {
					t.Row(m.Lane, m.TenantKey, m.SubjectKind, m.SubjectRef, m.OrderKey)
				}
				t.Print()
			}
			for _, why := range bill.Unbilled {
				w.Say("Not sent or billed: %s", why)
			}
			return kit.Findings(len(bill.Unbilled))
		},
	}
	c.StringVar(&customer, "customer", "", "print only the customer with this `id` at the provider, and no messages")
	return c
}
