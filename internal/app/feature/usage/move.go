package usage

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func moveCommand() *kit.Command {
	var to string
	c := &kit.Command{
		Use:   "move TENANT --database FROM --to LABEL",
		Short: "Move a tenant's maxima, unique keys and levels to another database",
		Long: `Move a tenant's usage to the database that your application now writes the tenant's usage to. This
moves the usage of max, unique, last and time_weighted meters, and the tenant's billing periods,
customer and remembered event ids. Sums and counts stay, and are billed where they were counted.

Run the command before or after your application switches databases. Repeat it if it fails. Also
repeat it if rows still arrive in the old database: weir holds those unbilled, as tenant_moved.

The preview shows what would move, and prints a token. --yes --token --reason moves it.`,
		Example: `  weir usage move acme --database eu1 --to eu2`,
		Args:    cobra.ExactArgs(1),
		Confirm: action.Signed,
		Check: func(*kit.App) error {
			if to == "" {
				return action.Inputf("name the database that takes the tenant: add --to")
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			return moveTenant(ctx, a, a.Args[0], to)
		},
	}
	c.StringVar(&to, "to", "", "`label` of the database that takes the tenant; required")
	return c
}

// listed returns all databases, and this one among them.
func listed(db *admin.Database) (all []databases.Listed, own databases.Listed, err error) {
	if !db.Settings.Several() {
		return nil, own, action.Inputf("this command needs several databases: list them in the section databases of the configuration")
	}
	for _, d := range db.All {
		all = append(all, databases.Listed{Label: d.Label, DB: d.Pool})
	}
	return all, databases.Listed{Label: db.Settings.Label(), DB: db.Pool}, nil
}

// TenantMove is what the move of a tenant has carried, or would.
type TenantMove struct {
	action.Outcome
	Tenant string `json:"tenant_key"`
	From   string `json:"from"`
	To     string `json:"to"`
	databases.Cargo
}

// moveTenant moves a tenant from this database to another. The token stays valid while usage arrives, so a move that
// has failed is repeated with the same one. It ends when the tenant comes back.
func moveTenant(ctx context.Context, a *kit.App, tenant, to string) error {
	all, from, err := listed(a.DB)
	if err != nil {
		return err
	}
	if _, err := a.Settings.Pick(to); err != nil {
		return action.Inputf("--to: %v", err)
	}
	if _, err := admin.CheckText(tenant); err != nil {
		return action.Inputf("name the tenant by its tenant_key")
	}
	if to == from.Label {
		return action.Inputf("--database and --to are both %s: give the database that the tenant leaves as --database, "+
			"and the one that takes the tenant as --to", to)
	}
	target := databases.Listed{Label: to, DB: a.DB.All.Get(to).Pool}
	h, err := databases.Move{Tenant: tenant, From: from, To: target, All: all}.Plan(ctx)
	if err != nil {
		return err
	}
	m := &TenantMove{Tenant: tenant, From: from.Label, To: h.To.Label, Cargo: h.Cargo}
	words := fmt.Sprintf("tenant %s, from %s to ", tenant, m.From)
	act := &a.Action
	act.Database = ""
	act.Show(words + to)
	if err := act.RenewUnless(ctx, h.Again, a.DB); err != nil {
		return err
	}
	err = act.Do(func() error {
		if err := a.DB.CarryHolds(ctx, tenant, a.DB.All.Get(m.To).Pool); err != nil {
			return err
		}
		if err := act.Commit(ctx, a.DB, words+m.To, func(tx pgx.Tx) error { return h.Leave(ctx, tx) }); err != nil {
			return err
		}
		if err := h.Carry(ctx); err != nil {
			return fmt.Errorf("%w; the tenant's usage is held unbilled until you repeat this command", err)
		}
		_ = databases.Check(ctx, all, 5*time.Second) // only saves the wait for the comparing relay
		return nil
	})
	if err != nil {
		return err
	}
	m.Outcome = act.Outcome
	w := a.Result(m)
	if m.To != to {
		w.Say("The tenant has since left %s, so this usage goes to %s instead.", to, m.To)
	}
	printCargo(w, m)
	if !m.Done {
		w.Say("Rows that %s hasn't counted yet won't be moved. Run this command again once they are counted.", m.From)
	}
	a.Conclude(w, "The tenant is moved to %s. If more of its rows arrive in %s, repeat this command.", m.To, m.From)
	return nil
}

func printCargo(w kit.Text, m *TenantMove) {
	if m.Again {
		w.Say("The tenant was already moved out of %s. Only usage that hasn't moved yet is moved now.", m.From)
	}
	t := w.Table("METER", "AGGREGATE", "WINDOWS", "NOT YET BILLED", "LATEST USAGE")
	for _, c := range m.Meters {
		t.Row(c.Meter, c.Aggregate, c.Windows, c.Waiting, c.LastAt)
	}
	t.PrintOr("%s has no usage of max, unique, last or time_weighted meters for the tenant %s.", m.From, m.Tenant)
	w.Say("In that database, the tenant has %s, %s and %s.",
		units.Plural(m.Keys, "unique key"),
		units.Agreeing(m.Edges, "boundary of a billing period", "boundaries of billing periods"),
		units.Plural(m.Customers, "customer"))
}
