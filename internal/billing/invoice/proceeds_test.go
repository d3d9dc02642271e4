package invoice_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
)

// A classic upgrade drops $151 of overage. The larger plan has 11,300 included units to spare, and bills it as $38.
func TestCarryIntoIncludedUnitsShowsWhatIsForgone(t *testing.T) {
	for name, carry := range map[string]func(*rig){
		"by the policy": func(r *rig) { r.round(r.withPolicy()) },
		"by a person": func(r *rig) {
			k := r.withPolicy()
			k.CarryForward = nil
			r.round(k)
			ok(0, r.apply(r.planCarry(&r.unsettled("15100 no_line")[0])))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", twoTiers(10_000, 0, 1), classicMode)
			r.use("25100", today)
			r.reprice(sub, today+hour, twoTiers(50_000, 0, 1), "")
			r.use("38700", today+2*hour)
			carry(r)
			r.sendCarries()
			if early := ok(store.CarryProceeds(t.Context(), r.relay, store.Filter{})); len(early) > 0 {
				t.Errorf("before the invoice: %+v", early)
			}
			r.pays(3800)
			r.round(r.withPolicy())
			got := ok(store.CarryProceeds(t.Context(), r.relay, store.Filter{Customer: r.customer}))
			if len(got) != 1 || got[0].Billed.String() != "3800" || got[0].Forgone.String() != "11300" {
				t.Errorf("got %+v, want 3800 billed and 11300 forgone", got)
			}
		})
	}
}
