package shards

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// draftFor is how long an invoice takes more usage. The acts after the renewal lie within it.
const draftFor = 8 * time.Hour

// cents is the price of a unit of each meter.
const cents = 100

// startStripe starts the sandbox, and subscribes each tenant one period before its renewal.
func (w *world) startStripe() error {
	config := sandbox.Config{Clock: w.arena.Clock.Now, Invoicing: sandbox.Invoicing{Grace: draftFor}}
	config.Behaviour.SeparateRoutes = true
	for _, meter := range meters {
		formula := sum
		if meter == last {
			formula = last
		}
		config.Meters = append(config.Meters, sandbox.Meter{EventName: meter, Formula: formula})
	}
	w.arena.Clock.Stop(w.renewal.Add(-period))
	w.stripe, w.prices = stage.Stripe{Sandbox: sandbox.New(config)}, map[string]string{}
	w.api = httptest.NewServer(w.arena.Clock.Dated(w.stripe.Handler()))
	w.DeferFunc(w.api.Close)
	subscription := url.Values{}
	for i, meter := range meters {
		price, err := w.stripe.Seller().AddPrice(meter, "mtr_"+meter, "day", cents)
		if err != nil {
			return err
		}
		w.prices[price] = meter
		subscription.Set(fmt.Sprintf("items[%d][price]", i), price)
	}
	for _, t := range slices.SortedStableFunc(slices.Values(w.tenants), func(a, b *tenant) int { return a.renews.Compare(b.renews) }) {
		w.arena.Clock.Stop(t.renews.Add(-period))
		subscription.Set("customer", t.customer)
		if err := w.stripe.Call(http.MethodPost, "/v1/subscriptions", subscription, &struct{}{}); err != nil {
			return err
		}
	}
	return nil
}
