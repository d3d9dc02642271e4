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
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/health"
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

// held is a tenant's usage of a meter that waits for a decision.
type held struct{ Tenant, Meter, Lane, Reason, Amount string }

const noCustomer = "no_customer"

// heldSQL reads what weir.write_off_usage would select, of the tenant $1 or of all.
const heldSQL = `
SELECT tenant_key, meter,
       coalesce((SELECT exporter FROM weir.meters m WHERE m.meter = h.meter ORDER BY valid_from DESC LIMIT 1), ''),
       held, trim_scale(CASE WHEN bool_and(level) THEN max(owed) ELSE sum(owed) END)::text
  FROM ((SELECT tenant_key, meter, held, aggregate = 'last' AS level, owed, from_at
           FROM weir.windows
          WHERE held IS NOT NULL AND owed IS NOT NULL AND $1 IN ('', tenant_key)
          ORDER BY from_at
          LIMIT $2)
         UNION ALL
        (SELECT tenant_key, meter, CASE meter WHEN '' THEN 'invalid' ELSE 'unknown_meter' END, false, value, from_at
           FROM weir.strays t
          WHERE $1 IN ('', tenant_key)
            AND NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at)
          LIMIT $2)) h
 GROUP BY tenant_key, meter, held
 ORDER BY min(from_at), tenant_key, meter, held
 LIMIT $3`

func readHeld(ctx context.Context, db *admin.Database, tenant string) ([]held, error) {
	return fetch.Structs[held](ctx, db, "read held usage", heldSQL, tenant, 10*monitor.Most, kit.MostCases)
}

func heldCases(ctx context.Context, db *admin.Database) (all []kit.Case, err error) {
	found, err := readHeld(ctx, db, "")
	for _, h := range found {
		c := kit.Case{
			Subject: health.Subject{Tenant: h.Tenant, Meter: h.Meter},
			Amount:  h.Amount,
			Why:     admin.HeldFor(h.Reason).Words,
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

const setCustomerSQL = `
INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`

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
		waits, err := readHeld(ctx, a.DB, *tenant)
		waits = slices.DeleteFunc(waits, func(h held) bool { return h.Reason != noCustomer || h.Lane != *lane })
		if len(waits) == 0 {
			return cmp.Or(err, errors.New("no usage of this tenant waits for a customer"))
		}
		words := action.Selection("tenant", *tenant, "lane", *lane, "customer", *customer)
		err = a.Action.Try(ctx, a.DB, words, func(tx pgx.Tx) error {
			a.Action.Show(words, waits)
			tag, err := tx.Exec(ctx, setCustomerSQL, *tenant, *lane, *customer)
			if err == nil && tag.RowsAffected() == 0 {
				err = errors.New("the tenant already has a row in weir.customers")
			}
			return err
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
