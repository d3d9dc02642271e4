package v1

import (
	"cmp"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// CreateCreditNote serves POST /v1/credit_notes, for plain amounts. Unlike Stripe, it doesn't insist on being told how
// a payment is returned.
func CreateCreditNote(c *wire.Call) *wire.Response {
	f := readFields(c)
	in, missing := c.Books.Invoice(f.required("invoice"))
	amount := f.number("amount")
	returned := f.number("refund_amount") + f.number("out_of_band_amount")
	if refusal := cmp.Or(f.done(), wire.Problem(missing)); refusal != nil {
		return refusal
	}
	if returned != 0 && (returned != amount || in.Status != invoicing.Paid) {
		return wire.Invalid("amount", "", "refund_amount and out_of_band_amount must add up to what is paid of it.")
	}
	note, p := c.Books.AddCreditNote(in, amount)
	if p != nil {
		return wire.Problem(p)
	}
	return wire.Object(showCreditNote(c, note))
}

func showCreditNote(c *wire.Call, n *invoicing.CreditNote) object {
	return object{
		"id": n.ID, "object": "credit_note", "invoice": n.Invoice, "customer": n.Customer, "status": "issued",
		"amount": n.Amount, "total": n.Amount, "currency": n.Currency, "created": n.Created.Unix(),
		"type": choose(n.AfterPayment, "post_payment", "pre_payment"), "livemode": c.World.Live,
	}
}
