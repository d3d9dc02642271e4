package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// This file is about the items that Stripe has accepted and dropped, since it doesn't have their customer.

const mendCustomer = "First correct the tenant's customer id in your own data, where weir got it from. " +
	"Then send the items to the right customer with weir replace --payload"

// NeedsCustomer reports whether the group's items wait for the right customer.
func (g Group) NeedsCustomer() bool { return g.Mend == mendCustomer }

// Misaddressed are such items that belong to the same customer, as far as weir can tell.
type Misaddressed struct{ inspect.Misaddressed }

// Selection returns the filter of the items, as in an address.
func (m Misaddressed) Selection() url.Values {
	selection := url.Values{
		"state": {string(machine.Rejected)}, "reason": {reconcile.UnknownCustomer},
		"lane": {m.Lane}, "customer": {m.Customer},
	}
	if m.Partial {
		selection["tenant"] = m.Tenants
	}
	return selection
}

// Words says how many items they are, and whose.
func (m Misaddressed) Words() string {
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

// OfItems reports whether a problem counts items of the queue, whose groups have the advice.
func OfItems(p problem.Case) bool { return p.Is(delivery.Queued, delivery.AlsoQueued) }

// offerCustomers adds a decision for each customer that Stripe doesn't have to the problem that counts its items.
func (db *Database) offerCustomers(ctx context.Context, o *Overview, groups []Group) {
	group := slices.IndexFunc(groups, Group.NeedsCustomer)
	kind := delivery.Queued
	if group > 0 {
		kind = delivery.AlsoQueued
	}
	i := slices.IndexFunc(o.Needs, func(p problem.Case) bool { return p.Is(kind) })
	if group < 0 || i < 0 {
		return
	}
	found, err := inspect.ReadMisaddressed(ctx, db, reconcile.UnknownCustomer, problem.MostDecisions)
	if err != nil {
		o.Needs = append(o.Needs, problem.Unchecked("The customers of rejected items", err))
	}
	for _, items := range found {
		m := Misaddressed{items}
		o.misaddressed = append(o.misaddressed, m)
		o.Needs[i].Offer(problem.Decision{
			Lane: m.Lane, Customer: m.Customer, Tenant: m.Tenants[0],
			Text: sanitize.Line("Stripe has dropped " + m.Words() + ". First correct the customer id in your own data. " +
				"Then enter the right id here."),
			Args: problem.Args{"items": m.Selection().Encode()},
		})
	}
}

// Command returns the command that previews sending the items to the right customer, or to … if weir knows none.
func (m Misaddressed) Command() string {
	words := []string{"weir", "replace", "--state", string(machine.Rejected), "--reason-code", reconcile.UnknownCustomer,
		"--lane", m.Lane, "--customer", m.Customer}
	for _, tenant := range m.Selection()["tenant"] {
		words = append(words, "--tenant", tenant)
	}
	right := m.Successor
	if right == "" {
		right = "…"
	}
	words = append(words, "--payload", ToCustomer(right).Payload)
	for i, word := range words {
		words[i] = sanitize.Argument(word)
	}
	return strings.Join(words, " ")
}

// ToCustomer returns the correction that gives items another customer.
func ToCustomer(id string) Correction { return CorrectionOf("customer", id) }

// target returns an item's usage, with the customer and the meter of its replacement.
func (c *Correction) target(r *machine.Record) Usage {
	u := UsageOf(r)
	changed := *cmp.Or(c.Edited[r.ID], r)
	text, _ := merged(json.RawMessage(changed.Payload), c.Payload) // succeed reports a change that is invalid
	changed.Payload = machine.PayloadText(text)
	to := UsageOf(&changed)
	u.Customer = to.Customer
	u.Meter = to.Meter
	return u
}

// droppedUsage is what only a dropped item's rejectedUsage has.
type droppedUsage struct {
	identifier string
	byLookup   bool // no error report has named it
	moved      bool // its replacement has another mode or account, whose customers the lane's key doesn't see
}

func (c *Correction) dropped(r *machine.Record) *droppedUsage {
	if r.Code() != reconcile.UnknownCustomer {
		return nil
	}
	return &droppedUsage{
		identifier: r.Identifier,
		byLookup:   strings.HasSuffix(deref(r.LastError), reconcile.ByLookup),
		moved:      c.Mode != "" || c.Account != "",
	}
}

// judgeDropped notes which dropped items of one lane can't be sent to their target, and which it may pay for twice.
func (db *Database) judgeDropped(ctx context.Context, items []rejectedUsage, found *rejections) error {
	if len(items) == 0 {
		return nil
	}
	if err := db.noteCancelled(ctx, items, found.unsendable); err != nil {
		return err
	}
	known := causes{db: db, lanes: map[string]lanes.Lookup{}}
	lookup := known.lane(items[0].lane)
	if lookup == nil {
		return nil
	}
	for _, it := range items {
		if p, _ := lookup.Customer(ctx, it.target.Customer); p != nil && !it.dropped.moved {
			found.unsendable[it.id] = p.Detail + ": name the right customer, with the command that weir queue prints"
		}
		if !it.dropped.byLookup {
			continue
		}
		if p, unknown := lookup.Customer(ctx, it.Customer); p == nil && unknown == "" {
			found.corrected[it.id] = "Stripe has the customer " + it.Customer + " after all, so it may have counted the item"
		}
	}
	return nil
}

// noteCancelled notes the dropped items that the application has cancelled. The cancellation wouldn't apply to a copy.
func (db *Database) noteCancelled(ctx context.Context, items []rejectedUsage, why map[int64]string) error {
	ids := map[string]int64{}
	first := items[0].enqueued
	for _, it := range items {
		ids[it.dropped.identifier] = it.id
		first = ledger.Earlier(first, it.enqueued)
	}
	cancellations := inspect.Filter{Lanes: []string{items[0].lane}, Kinds: []string{payload.Adjustment}, Since: first}
	return each(ctx, db, cancellations, func(r *machine.Record) error {
		fields, p := payload.Parse(r.Payload)
		if p != nil {
			return nil
		}
		identifier, _ := fields.Text("cancel")
		if id, dropped := ids[identifier]; dropped {
			why[id] = fmt.Sprintf("item %d cancels this usage, so nothing is owed: give it up with weir abandon", r.ID)
		}
		return nil
	})
}
