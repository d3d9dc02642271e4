package items

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/inspect"
	"github.com/weir-relay/weir/internal/core/problem"
)

func unknownCustomerDesk() kit.Desk {
	return kit.Desk{
		Title:    "Customers that Stripe doesn't have",
		Cases:    unknownCustomerCases,
		Commands: map[string]kit.Button{"change customer": {Verb: "send to this customer", New: changeCustomerCommand}},
	}
}

func unknownCustomerCases(ctx context.Context, db *admin.Database) (all []kit.Case, _ error) {
	found, err := admin.ReadMisaddressed(ctx, db)
	for _, m := range found {
		flags := url.Values{"items": {m.Selection().Encode()}}
		all = append(all, kit.Case{
			Subject: problem.Subject{Lane: m.Lane, Customer: m.Customer, Tenant: m.Tenants[0]},
			Why:     "Stripe has dropped " + misaddressedWords(m) + ".",
			Advice:  "First correct the tenant's customer where it comes from. Then enter the right one here.",
			Choices: []kit.Choice{{Command: "change customer", Flags: flags, Asks: "customer"}},
		})
	}
	return all, err
}

// misaddressedWords says how many items they are, and whose.
func misaddressedWords(m admin.Misaddressed) string {
	whose := "tenant " + m.Tenants[0]
	if len(m.Tenants) > 1 {
		whose += " and " + units.Plural(len(m.Tenants)-1, "other tenant")
	}
	words := fmt.Sprintf("%s of %s", units.Plural(m.Items, "item"), whose)
	if m.Successor != "" {
		words += ", whose customer is " + m.Successor + " now"
	}
	return words
}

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
