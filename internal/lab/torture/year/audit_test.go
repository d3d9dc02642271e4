package year

import (
	"strings"
	"testing"
	"time"
)

// Three weeks use 1,000 units each, at 1, 2 and 2 cents. Those of the first come too late for its invoice.
func TestEachInvoiceIsJudgedByItself(t *testing.T) {
	for name, tt := range map[string]struct {
		waived     int64
		quantities [3]int64
		wrong      string
	}{
		"they are written off":              {waived: 1000, quantities: [3]int64{0, 1000, 1000}},
		"a write-off hides a later surplus": {waived: 1000, quantities: [3]int64{0, 1000, 1400}, wrong: "too much"},
		"a write-off hides a dearer carry":  {waived: 600, quantities: [3]int64{0, 1400, 1000}, wrong: "too dear"},
	} {
		t.Run(name, func(t *testing.T) {
			w := new(Arena).newWorld(1, Story{Days: 14, Accounts: 1, Plain: true})
			a := w.addSteady("judged", 0, "bytes")
			m := a.meters[0]
			s := a.subscriptions[0]
			s.periods = s.periods[:3]
			for i := range s.periods {
				r := row{tenant: a.name, at: s.periods[i].start.Add(time.Hour), value: 1000}
				if i == 0 {
					r.recorded = s.periods[i].end.Add(day)
				} else {
					s.periods[i].tariff = tariff{prices: map[meter]price{m: {unit: 2}}}
				}
				a.use(m, r)
			}
			judged := &audit{w: w, bill: w.allBills()[len(w.bills)], records: map[*line]*record{}}
			for i, l := range judged.lines() {
				quantity := tt.quantities[i]
				judged.finalized = append(judged.finalized, billed{end: l.to, quantity: quantity, cents: l.price.cost(quantity)})
				judged.records[l] = &record{}
			}
			judged.records[judged.lines()[0]].waived = tt.waived

			judged.checkCents()
			if judged.wrong != nil {
				t.Fatalf("the sum should hide it: %v", judged.wrong)
			}
			judged.checkLines()
			if got := strings.Join(judged.wrong, "; "); !strings.HasPrefix(got, tt.wrong) || tt.wrong == "" && got != "" {
				t.Errorf("got %q, want %q", got, tt.wrong)
			}
		})
	}
}
