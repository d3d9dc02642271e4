package invoicing

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Plan is a monthly price of one cent a unit for every meter, and its subscribers.
type Plan struct {
	Customers []string
	Since     time.Time

	subscriptions map[string]*Subscription // by customer
	meters        []string                 // that have their price
}

// Extend gives each new meter its price in a plan, as if the subscribers had had it since their period began.
func (b *Books) Extend(p *Plan) {
	if len(p.Customers) == 0 {
		return
	}
	if p.subscriptions == nil {
		p.subscriptions = map[string]*Subscription{}
	}
	for _, m := range slices.Backward(b.world.Meters(metering.StatusActive)) {
		if !slices.Contains(p.meters, m.ID) {
			p.meters = append(p.meters, m.ID)
			b.addToPlan(p, m.ID)
		}
	}
}

func (b *Books) addToPlan(p *Plan, meter string) {
	monthly := Interval{Unit: "month", Count: 1}
	price, missing := b.AddPrice(Price{Currency: "usd", Meter: meter, Interval: monthly, Unit: decimal.NewFromInt(1)})
	if missing != nil {
		return
	}
	for _, customer := range p.Customers {
		s := p.subscriptions[customer]
		event := "updated"
		if s == nil && b.checkCustomer(customer, "") == nil {
			event = "created"
			start := p.Since.UTC().Truncate(time.Second)
			s = &Subscription{
				Customer: customer, Status: Active, Flexible: true, WithoutPayment: "create_invoice",
				Metadata: map[string]string{}, Created: start, Anchor: start, Start: start,
			}
			b.add(s)
			p.subscriptions[customer] = s
		}
		if s != nil && s.Ended.IsZero() {
			item := Item{ID: newID("si"), Price: price, Quantity: 1, Created: s.Start, since: s.Start}
			s.Items = append(s.Items, item)
			s.plan()
			b.tellSubscription(event, s)
		}
	}
}
