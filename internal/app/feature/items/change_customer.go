package items

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// changeCustomerCommand returns weir replace for the console, which shows no payloads and accepts no risk.
func changeCustomerCommand() *kit.Command {
	c := &kit.Command{
		Short:   "Send these items to another customer",
		Long:    "weir abandons each item, and enqueues a copy that names the new customer.",
		Confirm: action.Signed,
	}
	var filter inspect.Filter
	c.Func("items", "", func(query string) error { return addAddress(&filter, query) })
	customer := c.String("customer", "", "")
	c.Check = func(*kit.App) error {
		if *customer == "" || len(filter.Customers) == 0 {
			return action.Inputf("enter the customer's id at the provider")
		}
		return nil
	}
	c.Run = func(ctx context.Context, a *kit.App) error {
		found, err := a.DB.Replace(ctx, nil, filter, admin.ToCustomer(*customer), &a.Action)
		if err != nil {
			return err
		}
		w := a.Result(found)
		if err := printCustomerChange(w, found, *customer); err != nil {
			return err
		}
		a.Conclude(w, "The copies are enqueued.")
		return nil
	}
	return c
}

// printCustomerChange returns an error if the change can't be confirmed.
func printCustomerChange(w kit.Text, found *admin.Replacements, customer string) error {
	var problem string
	var tenants []string
	items := map[string]int{}
	for _, s := range found.Items {
		switch tenant := s.New.TenantKey; {
		case s.Problem != "":
			problem = fmt.Sprintf("item %d: %s", s.Old, s.Problem)
		case s.Risky:
			return fmt.Errorf("item %d: %s. Use weir replace in a shell, as weir queue shows", s.Old, s.Why)
		default:
			if items[tenant] == 0 {
				tenants = append(tenants, tenant)
			}
			items[tenant]++
		}
	}
	if found.Ready == 0 {
		return errors.New(strings.TrimSpace("no item can be sent. " + problem))
	}
	t := w.Table("TENANT", "NEW CUSTOMER", "ITEMS")
	for _, tenant := range tenants {
		t.Row(tenant, customer, items[tenant])
	}
	t.Print()
	if problem != "" {
		w.Say("Left out: %s, such as %s.", units.Plural(len(found.Items)-found.Ready, "item"), problem)
	}
	return nil
}
