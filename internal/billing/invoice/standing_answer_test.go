package invoice_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The usage costs 2 cents a unit, and the subscription is cancelled without an invoice.
func TestStandingAnswerHoldsUpToItsAmount(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		choice, used, later string
		returns             bool
		books               books
		cents               int64
	}{
		"within it":                  {choice: "waive up to 500", used: "250", books: books{Waived: 250}},
		"above it":                   {choice: "waive up to 500", used: "251", books: books{Asked: 251}},
		"above it with what follows": {choice: "waive up to 500", used: "200", later: "200", books: books{Waived: 200, Asked: 200}},
		"no line can take it":        {choice: "carry or waive up to 500", used: "250", books: books{Waived: 250}},
		"the customer is back":       {choice: "carry or waive up to 500", used: "250", returns: true, cents: 250},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			r.choice = tt.choice
			sub := r.subscribe("tokens", twoCents, classicMode)
			r.use(tt.used, hour)
			r.cancelNow(sub, day-hour, "")
			if tt.returns {
				r.subscribeAgain(today, "")
			}
			r.settle(fullKey)
			if tt.later != "" {
				r.send(tt.later, hour, 2*hour)
				r.settle(fullKey)
			}
			r.hasBooks(tt.books)
			r.pays(tt.cents)
		})
	}
}
