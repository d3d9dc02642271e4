package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// longAgo is a time whose invoices are finalized by now.
const longAgo = 8 * time.Hour

// cancel ends a subscription with a final invoice, and moves the sandbox to the present.
func (s *subscribed) cancel(at time.Duration, sub stripeObject) {
	s.ask(at, http.MethodDelete, "/v1/subscriptions/"+sub.ID+"?invoice_now=true", "")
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
			s.cancel(recently, sub)
			s.enqueueFor(recently+2*time.Minute, "tokens", "7", "")
			s.work()
			s.run("explain", "cus_c").wants(exitOK, "The subscription had ended by")

			says := []string{"No. The subscription of cus_c had ended by", "1 item, but bill nothing: the subscription has ended."}
			s.enqueueFor(recently+5*time.Minute, "tokens", "500", "meter_unknown")
			s.run("requeue", "3").wants(exitOK, says...).omits("invoice closes", "carry")
			s.run("status").wants(exitOK, "1 item is quarantined").omits("before the invoice closes")

			s.confirm("a dispute", "hold", "--tenant", "acme").wants(exitOK)
			s.enqueueFor(recently+5*time.Minute, "tokens", "600", "")
			s.run("release", "--tenant", "acme").wants(exitOK, says[0], "but bill nothing: the subscription has ended.")
		})
	}
}

// No relay has a round between the cancellation and the explanation.
func TestFinalInvoiceEndsThePeriod(t *testing.T) {
	pgtest.Long(t)
	for _, mode := range []string{"classic", "flexible"} {
		t.Run(mode, func(t *testing.T) {
			s := withOutboxOnly(t)
			sub := s.subscribe(0, "c", mode, "tokens")
			s.enqueueFor(time.Hour, "tokens", "10", "")
			s.workAt(2 * time.Hour)
			s.run("explain", "cus_c").wants(exitOK, "10 used so far").omits("ended")
			s.cancel(longAgo, sub)
			s.enqueueFor(recently+2*time.Minute, "tokens", "9", "meter_unknown")
			s.run("invoices")
			s.run("explain", "cus_c").wants(exitOK, "ended early, at").omits("so far")
			s.run("requeue", "2").wants(exitOK, "Unknown: the billing period of cus_c ended early").omits("invoice closes")
		})
	}
}

// withAWaitingItem has billed 3, while item 2 waits with 400.
func withAWaitingItem(t *testing.T) (*subscribed, stripeObject) {
	s := withOutboxOnly(t)
	sub := s.subscribe(0, "c", "classic", "tokens")
	s.enqueueFor(time.Hour, "tokens", "3", "")
	s.workAt(2 * time.Hour)
	s.enqueueFor(time.Hour, "tokens", "400", "meter_unknown")
	return s, sub
}

// reset ends a period with a new anchor, and has weir read its invoice.
func (s *subscribed) reset(sub stripeObject) {
	s.ask(recently, http.MethodPost, "/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now")
	s.sandbox.SetTime(time.Now())
	s.run("invoices").wants(exitFindings)
}

func TestOnlyACarryThatWorksIsOffered(t *testing.T) {
	pgtest.Long(t)
	const headline = "Would requeue 1 item, but bill nothing: the invoice is closed."
	t.Run("cancelled", func(t *testing.T) {
		s, sub := withAWaitingItem(t)
		s.cancel(longAgo, sub)
		s.run("invoices").wants(exitFindings, "400 too little")
		s.run("requeue", "2").wants(exitOK, headline, "no later invoice that could bill it").omits("carry")
	})
	t.Run("written off", func(t *testing.T) {
		s, sub := withAWaitingItem(t)
		s.reset(sub)
		s.run("requeue", "2").wants(exitOK, "weir invoices carry")
		s.yes("invoices", "write-off", "--customer", "cus_c", "--reason", "goodwill").wants(exitOK)
		s.run("requeue", "2").wants(exitOK, headline, "was written off").omits("carry")
	})
}

func TestConfirmationIsRefusedOnceTheInvoiceIsClosed(t *testing.T) {
	pgtest.Long(t)
	s, sub := withAWaitingItem(t)
	s.confirm("a dispute", "hold", "--tenant", "acme").wants(exitOK)
	s.enqueueFor(time.Hour, "tokens", "600", "")
	token := tokenIn(s.run("release", "--tenant", "acme").wants(exitOK, "invoice closes at").stdout)
	s.reset(sub)
	refused := s.run("release", "--yes", token, "--reason", "it is settled")
	if !strings.Contains(refused.stderr, "an invoice for the usage has closed") ||
		!strings.Contains(refused.stderr, "nothing was done") {
		t.Errorf("got:\n%s%s", refused.stdout, refused.stderr)
	}
	s.has("quarantined", `SELECT state FROM weir.deliveries WHERE id = 3`)
	s.confirm("it is settled", "release", "--tenant", "acme").wants(exitOK)
	s.has("pending", `SELECT state FROM weir.deliveries WHERE id = 3`)
}

func TestReplaceChecksItsCopy(t *testing.T) {
	pgtest.Long(t)
	s, sub := withAWaitingItem(t)
	s.run("replace", "2", "--payload", `{"meter":"stillno"}`).
		wants(exitOK, "No. 1 item would be quarantined again", "Would replace 1 item, but it would be quarantined again.")
	mend := []string{"replace", "2", "--payload", `{"value":"40"}`}
	token := tokenIn(s.run(mend...).wants(exitOK, "invoice closes at", "Would replace 1 item. ").stdout)
	s.reset(sub)
	refused := s.run(append(mend, "--yes", "--token", token, "--reason", "a typo")...)
	if !strings.Contains(refused.stderr, "something has changed since this preview") {
		t.Errorf("got:\n%s%s", refused.stdout, refused.stderr)
	}
	s.run(mend...).wants(exitOK, "Would replace 1 item, but bill nothing yet: the invoice is closed.")
	s.yes(append(mend, "--reason", "a typo")...).wants(exitOK, "replaced 1 item")
}
