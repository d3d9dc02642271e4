package items

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// This file has weir replace for the console, which shows no payloads and accepts no risk.

// correctItems replaces items with copies that have another value in one field: see admin.Remedy.
var correctItems = &problem.Answer{Verb: "replace the items", Name: admin.Replace.Name, Asks: "value"}

// correction is a command that gives items another value in one field.
type correction struct {
	filter       inspect.Filter
	field, value string
}

func (k *correction) command(short, long string) *kit.Command {
	c := &kit.Command{Short: short, Long: long, Confirm: action.Signed, Run: k.run}
	c.Func("items", "", func(query string) error { return addAddress(&k.filter, query) })
	return c
}

// correctItemsCommand returns the command of correctItems.
func correctItemsCommand() *kit.Command {
	k := &correction{}
	c := k.command("Replace these items with corrected copies", "weir abandons each item, and enqueues a copy that has the new value.")
	c.StringVar(&k.field, "field", "", "")
	c.StringVar(&k.value, "value", "", "")
	c.Check = func(*kit.App) error {
		if k.field == "" || k.value == "" || len(k.filter.IDs)+len(k.filter.Reasons) == 0 {
			return action.Inputf("go back, and enter the right value")
		}
		return nil
	}
	return c
}

// changeCustomerCommand returns the command of delivery.ChangeCustomer.
func changeCustomerCommand() *kit.Command {
	k := &correction{field: "customer"}
	c := k.command("Send these items to another customer", "weir abandons each item, and enqueues a copy that names the new customer.")
	c.StringVar(&k.value, "customer", "", "")
	c.Check = func(*kit.App) error {
		if k.value == "" || len(k.filter.Customers) == 0 {
			return action.Inputf("enter the customer's id at the provider")
		}
		return nil
	}
	return c
}

func (k *correction) run(ctx context.Context, a *kit.App) error {
	found, err := a.DB.Replace(ctx, nil, k.filter, admin.CorrectionOf(k.field, k.value), &a.Action)
	if err != nil {
		return err
	}
	w := a.Result(found)
	if err := k.print(w, found); err != nil {
		return err
	}
	if !found.Performed {
		for _, check := range found.Checks {
			w.Say("%s %s", check.Question, check.Answer)
		}
		if found.OutOfOrder != nil {
			w.Say("WARNING: %s", found.OutOfOrder.Warning())
		}
	}
	a.Conclude(w, "The copies are enqueued.")
	return nil
}

// tenantCopies adds up one tenant's copies on one meter.
type tenantCopies struct {
	tenant, meter string
	items         int
	quantity      decimal.Decimal
}

// print says what the copies bill. It returns an error if the change can't be confirmed.
func (k *correction) print(w kit.Text, found *admin.Replacements) error {
	var leftOut string
	var all []tenantCopies
	for _, s := range found.Items {
		if s.Problem != "" {
			leftOut = fmt.Sprintf("item %d: %s", s.Old, s.Problem)
			continue
		}
		if s.Risky {
			return fmt.Errorf("item %d: %s. Use weir replace in a shell, as weir queue shows", s.Old, s.Why)
		}
		text, _ := s.New.Payload.(json.RawMessage) // as Replace has set it
		usage := admin.UsageOf(&machine.Record{Payload: machine.PayloadText(text)})
		i := slices.IndexFunc(all, func(c tenantCopies) bool { return c.tenant == s.New.TenantKey && c.meter == usage.Meter })
		if i < 0 {
			i = len(all)
			all = append(all, tenantCopies{tenant: s.New.TenantKey, meter: usage.Meter})
		}
		all[i].items++
		all[i].quantity = all[i].quantity.Add(usage.Value)
	}
	if found.Ready == 0 {
		return errors.New(strings.TrimSpace("no item can be sent. " + leftOut))
	}
	header := []any{"TENANT", "NEW " + strings.ToUpper(k.field), "ITEMS"}
	if found.Fate == admin.Billed {
		header = append(header, "USAGE")
	}
	w.Say("For the items with %s:", admin.FilterWords(k.filter))
	t := w.Table(header...)
	for _, c := range all {
		row := []any{c.tenant, k.value, c.items, units.Thousands(c.quantity.String()) + " " + c.meter}
		t.Row(row[:len(header)]...)
	}
	t.Print()
	if leftOut != "" {
		w.Say("Left out: %s, such as %s.", units.Plural(len(found.Items)-found.Ready, "item"), leftOut)
	}
	return nil
}
