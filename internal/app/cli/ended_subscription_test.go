package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// cancel ends a subscription with a final invoice, and moves the sandbox to the present.
func (s *subscribed) cancel(sub stripeObject) {
	s.ask(recently, http.MethodDelete, "/v1/subscriptions/"+sub.ID+"?invoice_now=true", "")
	s.sandbox.SetTime(time.Now())
}

func TestNoBillIsPromisedAfterTheSubscription(t *testing.T) {
	pgtest.Long(t)
	for way, begin := range map[string]func(*testing.T) *subscribed{
		"outbox":    withOutboxOnly,
		"raw usage": func(t *testing.T) *subscribed { return newSubscribed(t, sandbox.Readings{}) },
	} {
		t.Run(way, func(t *testing.T) {
			s := begin(t)
			sub := s.subscribe(0, "c", "classic", "tokens")
			s.enqueueFor(time.Hour, "tokens", "10", "")
			s.workAt(2 * time.Hour)
			s.cancel(sub)
			s.enqueueFor(recently+2*time.Minute, "tokens", "7", "")
			s.work()
			s.run("explain", "cus_c").wants(exitOK, "The subscription had ended by")

			says := []string{"No. The subscription had ended by", "1 item, but bill nothing: the subscription has ended."}
			s.enqueueFor(recently+5*time.Minute, "tokens", "500", "meter_unknown")
			s.run("requeue", "3").wants(exitOK, says...).omits("invoice closes", "carry")
			s.run("status").wants(exitOK, "1 item is quarantined").omits("before the invoice closes")

			s.yes("hold", "--tenant", "acme", "--reason", "a dispute").wants(exitOK)
			s.enqueueFor(recently+5*time.Minute, "tokens", "600", "")
			s.run("release", "--tenant", "acme").wants(exitOK, says[0], "but bill nothing: the subscription has ended.")
		})
	}
}

// No relay has a round between the cancellation and the explanation.
func TestFinalInvoiceEndsThePeriod(t *testing.T) {
	pgtest.Long(t)
	for _, mode := range []string{"classic", "flexible"} {
		for _, began := range []time.Duration{0, recently - 5*time.Second} {
			t.Run(mode+" "+began.String(), func(t *testing.T) {
				s := withOutboxOnly(t)
				sub := s.subscribe(began, "c", mode, "tokens")
				s.enqueueFor(began+time.Second, "tokens", "10", "")
				s.workAt(began + 2*time.Second)
				s.run("explain", "cus_c").wants(exitOK, "10 used so far").omits("ended")
				s.cancel(sub)
				s.enqueueFor(recently+2*time.Minute, "tokens", "9", "meter_unknown")
				s.run("invoices")
				s.run("explain", "cus_c").wants(exitOK, "The period ended early, at").omits("so far")
				s.run("requeue", "2").wants(exitOK, "Unknown: the period of cus_c ended early").omits("invoice closes")
			})
		}
	}
}
