package stripemock

import (
	"strings"
	"testing"
	"time"
)

// Stripe takes the requests for prices, subscriptions and invoices that the sandbox takes, and has every field of its
// responses, with the same type. The sandbox has fewer fields.
func TestInvoiceShapes(t *testing.T) {
	theirs := stripeMock(t)
	s, ours := newSandbox(t)
	var ids []string
	for _, step := range []struct{ path, form, names string }{
		{"/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]=mtr_123", "PRICE"},
		{"/v1/subscriptions", "customer=cus_1&items[0][price]=PRICE&billing_mode[type]=classic&items[0][billing_thresholds][usage_gte]=9", "SUB"},
		{"/v1/subscriptions/SUB", "pause_collection[behavior]=keep_as_draft&proration_behavior=none", ""},
		{"/v1/subscription_items?subscription=SUB", "", ""},
		{"/v1/invoices?subscription=SUB&created[gte]=1", "", "INVOICE"},
		{"/v1/invoices/INVOICE/lines", "", ""},
		{"/v1/invoices/INVOICE/finalize", "{}", ""},
		{"/v1/invoices/INVOICE/void", "{}", ""},
		{"/v1/events?types[0]=invoice.finalized", "", ""},
	} {
		path, form := strings.NewReplacer(ids...).Replace(step.path), strings.NewReplacer(ids...).Replace(step.form)
		theirStatus, want := ask(t, theirs, "sk_test_weir", path, form)
		status, got := ask(t, ours, "sk_test_weir", path, form)
		if theirStatus != 200 || status != 200 {
			t.Fatalf("%s: stripe-mock answers %d %v, the sandbox %d %v", path, theirStatus, want, status, got)
		}
		fields := map[string]string{}
		shape("", want, fields)
		free := []string{".data[].data.object"}
		for field, kind := range fields {
			if kind == "null" { // the example doesn't show what it would contain
				free = append(free, field)
			}
		}
		for _, d := range differences(want, got, free, nil) {
			// The example of a line has no price; the tests with the SDK read that field.
			if !strings.Contains(d, " is missing") && !strings.Contains(d, ".pricing.price_details") {
				t.Errorf("%s: %s", step.path, d)
			}
		}
		if step.names != "" {
			o := got.(map[string]any)
			if list, ok := o["data"].([]any); ok {
				o = list[0].(map[string]any)
			}
			ids = append(ids, step.names, o["id"].(string))
		}
		s.Advance(12 * time.Hour)
	}
}
