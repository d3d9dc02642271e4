package shards

import (
	"fmt"
	"reflect"
	"testing"
	"time"
)

// A seed has one plan, and the seeds that make shards runs by default leave no kind of fault or move out.
func TestPlans(t *testing.T) {
	got := map[string]bool{}
	for seed := uint64(1); seed <= 20; seed++ {
		p := draw(seed, 3, 2)
		if !reflect.DeepEqual(p, draw(seed, 3, 2)) {
			t.Fatalf("seed %d has two plans", seed)
		}
		got[string(p.failover.loses)], got[p.outage.how], got[fmt.Sprint(p.groups, " groups")] = true, true, true
		got[fmt.Sprint("server ", p.failover.server, " fails")] = true
		moves := 0
		for _, tenant := range p.tenants {
			for _, m := range tenant.moves {
				moves++
				got[fmt.Sprint("switched first: ", m.switched.before(m.moment), ", in one act: ", m.switched.act == m.act)] = true
			}
		}
		if moves == 0 {
			t.Errorf("no tenant moves in seed %d", seed)
		}
	}
	if want := 4 + 3 + 3 + 2 + 4; len(got) != want {
		t.Errorf("want %d kinds, got %v", want, got)
	}
}

func TestOwed(t *testing.T) {
	end := time.Date(2025, 3, 2, 0, 0, 0, 0, time.UTC)
	for meter, want := range map[string][2]int64{sum: {120, 120}, own: {120, 120}, count: {3, 3}, maximum: {80, 110}, last: {10, 47}, unique: {2, 3}} {
		ledger := &tenant{writes: []*write{
			{at: end.Add(-period - time.Hour), value: 7, region: "ap", key: "c"},
			{at: end.Add(-3 * time.Hour), value: 80, region: "eu", key: "a"},
			{at: end.Add(-1 * time.Hour), value: 10, region: "eu", key: "b", database: 1},
			{at: end.Add(-2 * time.Hour), value: 30, region: "us", key: "a"},
			{at: end.Add(-time.Minute), value: 500, key: "d", lost: true},
			{at: end.Add(-time.Minute), value: 500, key: "e", repeats: true},
			{at: end, value: 500, key: "f"},
		}}
		for _, w := range ledger.writes {
			if w.meter = meter; meter != unique {
				w.key = ""
			}
		}
		for i, regions := range []bool{false, true} {
			p := &plan{regions: map[string]bool{meter: regions}}
			if got := p.owed(ledger, meter, end); got != want[i] {
				t.Errorf("%s, by region %t: got %d, want %d", meter, regions, got, want[i])
			}
			if got := p.owed(ledger, meter, end.Add(2*period)); got != 0 {
				t.Errorf("%s: a period without usage owes %d", meter, got)
			}
		}
	}
}
