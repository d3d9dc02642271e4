package invoicing

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Books are the prices, subscriptions and invoices of one account in one mode. Use their fields, their other methods and
// what those return only inside At. Lists are oldest first.
type Books struct {
	Rules
	Prices        []*Price
	Subscriptions []*Subscription
	Invoices      []*Invoice

	mu       sync.Mutex
	world    *metering.World
	now      time.Time // in whole seconds
	exact    time.Time // the same, as the ledger records acceptances
	products map[string]bool
	coupons  []*Coupon
	steps    []*step // by time
	byID     map[string]*Subscription
	pending  map[string][]charge // by customer: amounts for the next invoice
	events   []Event
	serial   int // of the latest event
}

// NewBooks returns empty books that bill the usage of a World.
func NewBooks(w *metering.World, r Rules) *Books {
	return &Books{
		Rules: r.withDefaults(), world: w,
		products: map[string]bool{}, byID: map[string]*Subscription{}, pending: map[string][]charge{},
	}
}

// AddProduct returns the id of a new product.
func (b *Books) AddProduct() string {
	id := newID("prod")
	b.products[id] = true
	return id
}

// AddPrice creates a price, and a product for it if it names none.
func (b *Books) AddPrice(p Price) (*Price, *metering.Problem) {
	if p.Meter != "" {
		if _, missing := b.world.Meter(p.Meter); missing != nil {
			return nil, metering.Missing("billing meter", p.Meter, "recurring[meter]")
		}
	}
	if p.Product == "" {
		p.Product = b.AddProduct()
	}
	if !b.products[p.Product] {
		return nil, metering.Missing("product", p.Product, "product")
	}
	p.ID, p.Created = newID("price"), b.now
	b.Prices = append(b.Prices, &p)
	return &p, nil
}

// Price returns a price.
func (b *Books) Price(id string) (*Price, *metering.Problem) {
	return find(b.Prices, "price", id, func(p *Price) bool { return p.ID == id && !p.Deleted })
}

// Subscription returns a subscription.
func (b *Books) Subscription(id string) (*Subscription, *metering.Problem) {
	if s := b.byID[id]; s != nil {
		return s, nil
	}
	return nil, metering.Missing("subscription", id, "id")
}

func (b *Books) add(s *Subscription) {
	s.ID = newID("sub")
	s.order = len(b.Subscriptions)
	b.Subscriptions = append(b.Subscriptions, s)
	b.byID[s.ID] = s
}

// Owner returns the subscription that has an item.
func (b *Books) Owner(item string) (*Subscription, *metering.Problem) {
	return find(b.Subscriptions, "subscription item", item, func(s *Subscription) bool {
		return slices.ContainsFunc(s.Items, func(it Item) bool { return it.ID == item })
	})
}

// Invoice returns an invoice.
func (b *Books) Invoice(id string) (*Invoice, *metering.Problem) {
	return find(b.Invoices, "invoice", id, func(in *Invoice) bool { return in.ID == id })
}

func find[T any](all []*T, object, id string, is func(*T) bool) (*T, *metering.Problem) {
	if i := slices.IndexFunc(all, is); i >= 0 {
		return all[i], nil
	}
	return nil, metering.Missing(object, id, "id")
}

// Events returns the events that can be listed: those of the last 30 days whose delay is over.
// The caller must not change the result, or keep it beyond the next call.
func (b *Books) Events() []Event {
	oldest := b.now.Add(-30 * 24 * time.Hour)
	b.events = slices.DeleteFunc(b.events, func(e Event) bool { return e.Created.Before(oldest) })
	delayed := func(e Event) bool { return e.listed.After(b.now) }
	if !slices.ContainsFunc(b.events, delayed) {
		return slices.Clip(b.events)
	}
	return slices.DeleteFunc(slices.Clone(b.events), delayed)
}

// tell records an event. Of three in a row, the first gets the whole delay, and the third a third of it.
func (b *Books) tell(e Event) {
	e.ID, e.Created, e.listed = newID("evt"), b.now, b.now.Add(b.EventDelay/time.Duration(1+b.serial%3))
	b.serial++
	b.events = append(b.events, e)
}

// TellMeter records that a meter was created, deactivated or reactivated.
func (b *Books) TellMeter(what string, m metering.Meter) {
	b.tell(Event{Type: "billing.meter." + what, Meter: &m})
}

// tellSubscription ends every change of a subscription.
func (b *Books) tellSubscription(what string, s *Subscription) {
	b.watch(s)
	then := *s
	then.Items = slices.Clone(s.Items)
	b.tell(Event{Type: "customer.subscription." + what, Subscription: &then})
}

func (b *Books) tellInvoice(what string, in *Invoice) {
	then := *in
	b.tell(Event{Type: "invoice." + what, Invoice: &then})
}

// Now returns the time of the current call of At, in whole seconds.
func (b *Books) Now() time.Time { return b.now }

func (b *Books) checkCustomer(id, param string) *metering.Problem {
	if c, missing := b.world.Customer(id); missing != nil || c.Deleted {
		return metering.Missing("customer", id, param)
	}
	return nil
}
