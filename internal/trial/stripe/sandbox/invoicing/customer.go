package invoicing

import (
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// DeleteCustomer deletes a customer, and cancels its subscriptions without a last invoice.
func (b *Books) DeleteCustomer(id string) *metering.Problem {
	if missing := b.checkCustomer(id, "id"); missing != nil {
		return missing
	}
	for _, s := range b.Subscriptions {
		if s.Customer == id && s.Ended.IsZero() {
			b.Cancel(s, false, false)
		}
	}
	b.world.AddCustomer(metering.Customer{ID: id, Deleted: true}, b.now)
	b.tell(Event{Type: "customer.deleted", Customer: id})
	return nil
}

// AddInvoiceItem puts an amount on a customer's next invoice, and returns the item's id. It gets a price of its own.
func (b *Books) AddInvoiceItem(customer, currency string, cents int64) (string, *metering.Problem) {
	if missing := b.checkCustomer(customer, "customer"); missing != nil {
		return "", missing
	}
	price, _ := b.AddPrice(Price{Currency: currency, Unit: decimal.NewFromInt(cents)}) // it names no other object
	c := charge{invoiceItem: newID("ii"), price: price, start: b.now, end: b.now, quantity: decimal.NewFromInt(1)}
	b.pending[customer] = append(b.pending[customer], c)
	return c.invoiceItem, nil
}
