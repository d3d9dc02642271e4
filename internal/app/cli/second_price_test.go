package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestSecondPriceOnAMeterIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newFirstDay(t, readmeMeters)
			sub := d.subscribe(0, "c", "flexible", "tokens")
			record(d, time.Hour, "c", 1000)
			d.work()
			price := d.price("tokens")
			item := d.ask(recently, http.MethodPost, "/v1/subscription_items", "subscription="+sub.ID+"&price="+price)
			record(d, recently+2*time.Minute, "c", 2500)
			d.work()
			d.has("cus_c 1000", sentSQL)
			d.need("payers.two_subscriptions", "cus_c has two prices", "2,500 of tokens is held", "remove the newer price, "+price)

			d.ask(recently+5*time.Minute, http.MethodDelete, "/v1/subscription_items/"+item.ID+"?proration_behavior=none", "")
			d.work()
			d.compareNow()
			d.asksNothing()
			d.invoiced("c[{3500}]")
		})
	}
}

func TestOneAnswerCoversAllWhoAddTheSameSecondPrice(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, readmeMeters)
	plan := d.price("tokens")
	surcharge := d.price("tokens")
	var subscriptions []string
	for _, customer := range []string{"a", "b"} {
		sub := d.ask(0, http.MethodPost, "/v1/subscriptions", "customer=cus_"+customer+"&items[0][price]="+plan)
		subscriptions = append(subscriptions, sub.ID)
		d.enqueueTokens(2*time.Hour, customer, 10)
	}
	for _, id := range subscriptions {
		d.ask(time.Hour, http.MethodPost, "/v1/subscription_items", "subscription="+id+"&price="+surcharge)
	}
	d.work()
	d.has("", sentSQL)
	answer := advised(d.need("payers.two_subscriptions", "cus_a", "cus_b"), "`weir (usage settle .*?)`")
	d.yes(append(strings.Fields(answer), "--all-customers", "--reason", "a surcharge")...).wants(exitOK, "dismissed")
	d.work()
	d.asksNothing()
	d.invoiced("a[{10} {10}] b[{10} {10}]")
}
