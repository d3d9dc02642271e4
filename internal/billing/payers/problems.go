package payers

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

var ofInvoices = problem.Topic{Check: "bills", Command: "weir invoices late", Button: "See the lines", Path: "/queue"}

// The problems of who pays.
var (
	ViewFails = problem.Declare(problem.Kind{Code: "payers.view", Severity: problem.Ticket,
		Title: "The customers can't be read"})
	badRow = problem.Declare(problem.Kind{Code: "payers.row", Severity: problem.Ticket,
		Title: "A tenant's customer is unclear"})
	unknownMeter = problem.Declare(problem.Kind{Code: "payers.unknown_meter", Severity: problem.Ticket,
		Title: "A tenant pays for an unknown meter"})
	unnamed = problem.Declare(problem.Kind{Code: "payers.unnamed", Severity: problem.Ticket, Money: true,
		Title: "A subscriber has no tenant"})
	NoCustomer = problem.Declare(problem.Kind{Code: "payers.no_customer", Severity: problem.Ticket,
		Title: "A paying tenant has no customer"})
	NotPaying = problem.Declare(problem.Kind{Code: "payers.not_paying", Severity: problem.Ticket, Money: true,
		Title: "A subscriber's tenants are all marked as free"})
	noPrice = problem.Declare(problem.Kind{Code: "payers.no_price", Severity: problem.Ticket, Money: true,
		Title: "The subscription has no price for it"})
	noSubscription = problem.Declare(problem.Kind{Code: "payers.no_subscription", Severity: problem.Ticket, Money: true,
		Title: "The customer has no subscription"})
	FreeOrOwed = ofInvoices.Declare(problem.Kind{Code: "invoice.free_or_owed", Severity: problem.Ticket, Money: true,
		Answers: []*problem.Answer{Waive, SettledByHand},
		Title:   "No invoice will bill some usage"})
)

// Doubling is the kind of the problems of Doubled.
var Doubling = problem.Declare(problem.Kind{Code: "payers." + TwoSubscriptions, Severity: problem.Ticket, Money: true,
	Title: "Two subscriptions or prices bill one meter",
	Answers: []*problem.Answer{{Verb: "dismiss", Command: "usage settle --why " + TwoSubscriptions + " --dismiss",
		Title: "Dismiss the warning of two subscriptions", Effect: "Relays send the usage that they have held back, " +
			"and each of the two prices bills all of it."}}})

var meterReplaced = problem.Declare(problem.Kind{Code: "payers.meter_replaced", Severity: problem.Ticket, Money: true,
	Title: "The price is on a meter that was replaced"})

// The answers to any usage that was sent, and that no invoice bills.
var (
	Waive         = &problem.Answer{Verb: "write off as waived", Command: "invoices write-off --waived", Effect: nothingIsSent}
	SettledByHand = &problem.Answer{Verb: "write off as settled by hand", Command: "invoices write-off --billed-by-hand",
		Effect: "You have billed or refunded it. " + nothingIsSent}
)

const nothingIsSent = "Nothing is sent. This can't be undone. Usage that arrives later is listed again."

// Problems returns what keeps the view from being copied.
func Problems(ctx context.Context, db machine.DB, view string) ([]problem.Case, error) {
	var found outcome
	if err := audit.Recall(ctx, db, outcomeKind, &found); err != nil {
		return nil, err
	}
	if _, err := rowsSQL(ctx, db, view); errors.Is(err, errNoView) { // only a relay has to be allowed to see it
		found.Error = err.Error()
	}
	switch {
	case found.Error != "":
		fix := "correct the view, or the setting usage.customers_from"
		if view == follow.CustomersView {
			fix = "correct usage.customers_query, and run `weir migrate up` and `weir migrate roles`"
		}
		if found.Grant != "" {
			fix = "run `" + found.Grant + "` and `weir migrate roles`"
		}
		return []problem.Case{ViewFails.New(fix,
			"%s can't be read, so weir doesn't notice when tenants start or stop paying: %s", view, found.Error)}, nil
	case found.Unusable != "":
		p := badRow.New("give the tenant one row, with a customer id of at most 100 characters",
			"%s has conflicting or invalid rows for tenant %q, so weir ignores those rows", view, found.Unusable)
		p.Tenant = found.Unusable
		return []problem.Case{p}, nil
	}
	return nil, nil
}

// ViewFix returns what to do if one of the cases says that the customers can't be read, and otherwise "".
func ViewFix(cases []problem.Case) string {
	for _, c := range cases {
		if c.Is(ViewFails) {
			return c.Fix
		}
	}
	return ""
}

const unknownMetersSQL = `
SELECT DISTINCT ON (name) c.exporter, name, c.tenant_key, c.customer
  FROM weir.customers c, unnest(c.meters) name
 WHERE c.meters IS NOT NULL AND hashtext(c.customer) IS NOT NULL AND c.paying IS NOT FALSE
   AND name <> ALL ($1::text[]) AND NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = name)
 ORDER BY name, c.tenant_key
 LIMIT 10`

// UnknownMeters returns a problem for each name in a payer's list of meters that is neither configured nor stored. If
// it is misspelt, the meter that was meant passes for free.
func UnknownMeters(ctx context.Context, db machine.DB, configured []string) ([]problem.Case, error) {
	found, err := fetch.Structs[problem.Subject](ctx, db, "read weir.customers", unknownMetersSQL, configured)
	var all []problem.Case
	for _, s := range found {
		p := unknownMeter.New("correct the tenant's column `meters`, which must use the names in the setting usage.meters",
			"tenant %q is listed as paying for the meter %q, which doesn't exist. If that name is misspelt, "+
				"the usage of the intended meter isn't billed",
			s.Tenant, s.Meter)
		p.Subject = s
		all = append(all, p)
	}
	return all, err
}

// signUpTakes is how long the application may need to store a new subscriber's customer.
const signUpTakes = time.Hour

// namedSQL reports whether a tenant names one of the customers $2, or need not. Outbox rows name their customers
// themselves, so nothing passes for free in a database that has only those.
const namedSQL = `
SELECT EXISTS (SELECT FROM unnest($2::text[]) name, weir.customers
                WHERE hashtext(customer) = hashtext(name) AND customer = name AND exporter = $1)
    OR NOT EXISTS (SELECT FROM weir.windows) AND (EXISTS (SELECT FROM weir.outbox) OR EXISTS (SELECT FROM weir.packs))`

// Forgotten returns a problem for each subscriber that no tenant has named for longer than a sign-up takes.
func Forgotten(ctx context.Context, db machine.DB, s periods.State) ([]problem.Case, error) {
	var all []problem.Case
	for _, u := range s.Unnamed {
		if s.Searched.Sub(u.Since) < signUpTakes || s.From != "" {
			continue
		}
		names := append([]string{u.Customer}, u.Aliases...)
		named, err := fetch.Value[bool](ctx, db, "read weir.customers", namedSQL, s.Lane, names)
		if err != nil {
			return all, err
		}
		if named {
			continue
		}
		p := unnamedProblem(u, strings.Join(names, " alias "), s.Now)
		p.Subject = problem.Subject{Lane: s.Lane, Meter: u.Meter, Customer: u.Customer}
		p.Since = &u.Since
		all = append(all, p)
	}
	return all, nil
}

const whereCustomersAre = "in the table that usage.customers_query or usage.customers_from reads, or else in weir.customers"

func unnamedProblem(u periods.Unnamed, customer string, now time.Time) problem.Case {
	if u.Ended == nil {
		return unnamed.New(
			"store this customer id with the tenant that it pays for, "+whereCustomersAre+
				". weir then bills the usage since the subscription began. "+
				"If the customer has no tenant, cancel the subscription, or insert the customer into weir.customers with "+
				"a made-up tenant_key that no tenant has",
			"customer %s has a subscription for %s, but for %s no tenant has been mapped to this customer, "+
				"so none of its usage is billed",
			customer, u.Meter, units.Age(now.Sub(u.Since)))
	}
	return unnamed.New(
		"look the customer up at the provider, and store its id with its tenant again, "+whereCustomersAre+
			". weir then treats the usage during the subscription as owed, "+
			"and as late usage if its invoice is finalized. If nothing is owed, "+
			"insert the customer into weir.customers with a made-up tenant_key that no tenant has",
		"customer %s had a subscription for %s until %s, but weir never saw a tenant mapped to this customer, "+
			"perhaps because no relay ran at the time. So its usage was treated as free, and isn't billed",
		customer, u.Meter, units.Time(*u.Ended))
}
