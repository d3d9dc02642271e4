package invoice_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The meter is created again, and a price on the new one is added before the period ends. The invoice has a line for
// each meter, and the 2,000 between the two changes are on neither.
func TestUsageBeforeThePriceOnANewMeterIsCarried(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		form    string
		removed bool
	}{
		"flexible":                      {removed: true},
		"flexible, the old price stays": {},
		"classic":                       {form: classicMode, removed: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", plain, tt.form)
			r.use("1000", hour)
			price := r.replaceMeter(2*hour, "sum")
			r.use("2000", 3*hour)
			r.post(4*hour, "/v1/subscription_items", "subscription="+sub.ID+"&price="+price)
			r.use("400", 5*hour)
			if tt.removed {
				r.request("DELETE", day+3*hour, "/v1/subscription_items/"+sub.Items.Data[0].ID, "")
			}
			r.use("50", day+4*hour)
			for range 2 {
				if refused := r.carryAll(); refused != "" {
					t.Error(refused)
				}
			}
			r.settle(fullKey)
			r.carried("2000")
			r.hasBooks(books{})
			r.pays(3450)
		})
	}
}
