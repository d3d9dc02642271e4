package invoice_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Paused collection gives away the usage of its own period. What was carried there must not
// vanish with it. The carries rely on the second tier, but no amends are due: nothing was paid.
func TestCarryToAnInvoiceThatAPauseVoids(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		late   []string
		want   books
		listed string
	}{
		"no carry":         {},
		"taken back":       {late: []string{"300", "-300"}},
		"within the limit": {late: []string{"300"}, want: books{Waived: 300}},
		"above the limit":  {late: []string{"10001"}, want: books{Asked: 10_001}, listed: "10001 void"},
		"a credit":         {late: []string{"-300"}, want: books{Asked: -300}, listed: "-300 credit"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", twoTiers(100, 3, 2), "")
			r.use("1000", hour)
			r.use("20000", today)
			for _, value := range tt.late {
				r.late(value)
				r.settle(fullKey)
			}
			r.hasBooks(books{})

			r.update(sub, time.Since(r.zero), "pause_collection[behavior]=void")
			r.pays(2100)
			r.settle(fullKey)
			r.hasBooks(tt.want)
			if tt.listed != "" {
				r.writeOff("billed_by_hand", tt.listed)
				r.settle(fullKey)
			}
			r.unsettled()
		})
	}
}
