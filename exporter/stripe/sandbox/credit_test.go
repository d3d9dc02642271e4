package sandbox

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	stripe "github.com/stripe/stripe-go/v82"
)

func TestCreditNotes(t *testing.T) {
	s := newShop(t, Config{Invoicing: Invoicing{Readings: Readings{OldEvents: true}}})
	s.subscribe("default_payment_method=pm_card_chargeCustomerFail")
	s.use("100", day, day)
	s.wants(february, "cycle draft 100")
	id := s.invoices()[0].ID
	wantRefusal(t, post(t, s.url+"/v1/credit_notes", "amount=1&invoice="+id, nil), http.StatusBadRequest, "invoice")
	s.at(february + day)
	s.call("POST", "/v1/credit_notes", "amount=30&invoice="+id)
	s.call("POST", "/v1/invoices/"+id+"/pay", "")
	s.call("POST", "/v1/credit_notes", "amount=50&refund_amount=50&invoice="+id)
	wantRefusal(t, post(t, s.url+"/v1/credit_notes", "amount=121&invoice="+id, nil), http.StatusBadRequest, "amount")

	in := s.invoices()[0]
	if in.PrePaymentCreditNotesAmount != 30 || in.PostPaymentCreditNotesAmount != 50 || in.AmountPaid != 170 {
		t.Errorf("the invoice is %+v", in)
	}
	var told []any
	for e, err := range s.sc.V1Events.List(t.Context(), &stripe.EventListParams{Type: new("credit_note.created")}) {
		note := ok(e, err).Data.Object
		told = append(told, note["invoice"] == id, note["customer"], note["type"])
	}
	if got := fmt.Sprint(told); got != "[true cus_1 post_payment true cus_1 pre_payment]" {
		t.Errorf("the events have %s", got)
	}
}

// A declined update takes effect only if its invoice is paid in time. No other invoice bills that invoice's usage.
func TestDeclinedPendingUpdate(t *testing.T) {
	for _, status := range []string{"void", "paid"} {
		t.Run(status, func(t *testing.T) {
			s := newShop(t, Config{})
			sub := s.subscribe("billing_mode[type]=flexible&default_payment_method=pm_card_chargeCustomerFail")
			old := sub.Items.Data[0]
			changed := func() bool { return s.get(sub.ID).Items.Data[0].Price.ID != old.Price.ID }
			s.use("900", day, day)
			s.at(2 * day)
			s.call("POST", "/v1/subscriptions/"+sub.ID, "payment_behavior=pending_if_incomplete&"+
				"proration_behavior=always_invoice&items[0][id]="+old.ID+"&items[0][price]="+s.price("unit_amount=3"))
			s.wants(2*day+22*time.Hour, "update open 900")
			if now := s.get(sub.ID); changed() || now.Status != "active" || now.PendingUpdate == nil {
				t.Errorf("before the payment, the subscription is %+v", now)
			}
			if status == "paid" {
				s.call("POST", "/v1/invoices/"+s.invoices()[0].ID+"/pay", "")
			}
			s.wants(2*day+23*time.Hour+time.Minute, "update "+status+" 900")
			if now := s.get(sub.ID); changed() != (status == "paid") || now.PendingUpdate != nil {
				t.Errorf("in the end, the subscription is %+v", now)
			}
			s.use("5", 4*day, 4*day)
			s.wants(february+day, "update "+status+" 900; cycle open 5")
		})
	}
}
