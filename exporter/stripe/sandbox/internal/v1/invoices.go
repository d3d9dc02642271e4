package v1

import (
	"cmp"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// Invoice returns the endpoint that gives the invoice in the path a status, or that only shows it if status is "".
func Invoice(status string) func(*wire.Call) *wire.Response {
	return func(c *wire.Call) *wire.Response {
		in, p := c.Books.Invoice(c.Request.PathValue("id"))
		f := readFields(c).expandable("discounts.coupon.applies_to", "total_discount_amounts.discount")
		if refusal := cmp.Or(wire.Problem(p), f.done()); refusal != nil {
			return refusal
		}
		if status != "" {
			p = c.Books.Move(in, status)
		}
		return cmp.Or(wire.Problem(p), wire.Object(showInvoice(c, in)))
	}
}

// ListInvoices serves GET /v1/invoices, newest first.
func ListInvoices(c *wire.Call) *wire.Response {
	f := readFields(c)
	customer, subscription, created := customerFilter(c, f), f.text("subscription"), f.within("created")
	status := f.text("status", invoicing.Draft, invoicing.Open, invoicing.Paid, invoicing.Uncollectible, invoicing.Void)
	var all []listed
	for _, in := range slices.Backward(upToCursor(f, c.Books.Invoices, func(in *invoicing.Invoice) string { return in.ID })) {
		if fillsPage(f, all) {
			break
		}
		if customer+subscription == "" && clockOf(c, in.Customer) != nil {
			continue
		}
		if is(customer, in.Customer) && is(subscription, in.Subscription) && is(status, in.Status) && created(in.Created) {
			all = append(all, listed{id: in.ID, show: func() object { return showInvoice(c, in) }})
		}
	}
	return longList(f, "/v1/invoices", all)
}

// ListLines serves GET /v1/invoices/{id}/lines.
func ListLines(c *wire.Call) *wire.Response {
	in, missing := c.Books.Invoice(c.Request.PathValue("id"))
	if missing != nil {
		return wire.Problem(missing)
	}
	return listOf(readFields(c), "/v1/invoices/"+in.ID+"/lines", showLines(c, in))
}

// CreateInvoiceItem serves POST /v1/invoiceitems, for plain amounts.
func CreateInvoiceItem(c *wire.Call) *wire.Response {
	f := readFields(c)
	customer := f.required("customer")
	currency := f.required("currency")
	amount := f.number("amount")
	f.text("description")
	if refusal := f.done(); refusal != nil {
		return refusal
	}
	id, p := c.Books.AddInvoiceItem(customer, currency, amount)
	made := object{"id": id, "object": "invoiceitem", "customer": customer, "amount": amount, "currency": currency}
	return cmp.Or(wire.Problem(p), wire.Object(made))
}

// ListInvoiceItems serves GET /v1/invoiceitems, for those that changes of subscriptions have created.
func ListInvoiceItems(c *wire.Call) *wire.Response {
	f := readFields(c)
	customer := customerFilter(c, f)
	created := f.within("created")
	items := c.Books.InvoiceItems
	if f.text("pending", "true") != "" {
		items = c.Books.Pending
	}
	var all []object
	for _, s := range slices.Backward(c.Books.Subscriptions) {
		if !is(customer, s.Customer) {
			continue
		}
		for _, l := range slices.Backward(items(s)) {
			if !created(l.Date) {
				continue
			}
			o := object{
				"id": l.InvoiceItem, "object": "invoiceitem", "customer": s.Customer, "date": l.Date.Unix(), "pricing": nil,
				"proration": l.Proration, "period": object{"start": l.Start.Unix(), "end": l.End.Unix()},
				"parent": object{"type": "subscription_details", "subscription_details": object{"subscription": s.ID}},
			}
			if l.Price != nil {
				o["pricing"] = object{"type": "price_details", "price_details": object{"price": l.Price.ID}}
			}
			all = append(all, o)
		}
	}
	return listOf(f, "/v1/invoiceitems", all)
}
