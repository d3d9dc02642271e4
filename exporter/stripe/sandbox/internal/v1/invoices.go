package v1

import (
	"cmp"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/invoicing"
)

// Invoice returns the endpoint that gives the invoice in the path a status, or that only shows it if status is "".
func Invoice(status string) func(*wire.Call) *wire.Response {
	return func(c *wire.Call) *wire.Response {
		in, p := c.Books.Invoice(c.Request.PathValue("id"))
		if refusal := cmp.Or(wire.Problem(p), readFields(c).done()); refusal != nil {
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
	for _, in := range slices.Backward(c.Books.Invoices) {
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
