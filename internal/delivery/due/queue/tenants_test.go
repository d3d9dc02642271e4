package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTenantsTakeTurnsBeforeKeys(t *testing.T) {
	s := newTurns(100)
	for id := range int64(10) {
		s.add(fmt.Sprint("key", id), Wake{ID: id, Tenant: "bulk"})
	}
	s.add("k", Wake{ID: 20, Tenant: "a"})
	s.add("k", Wake{ID: 21, Tenant: "a"})
	s.add("l", Wake{ID: 22, Tenant: "a"})
	if got := idsOf(s.take(5, roomy)); !slices.Equal(got, []int64{0, 20, 1, 22, 2}) {
		t.Errorf("got %v", got)
	}
	bulkWaits := func(name string) int { return map[string]int{"a": 1, "k": 1, "key3": 1}[name] }
	if got := idsOf(s.take(5, bulkWaits)); !slices.Equal(got, []int64{21}) {
		t.Errorf("without room for the bulk's tenant: got %v", got)
	}
}

// A tenant that fills the room with one id of each key makes room for the others, and its ids are looked for again.
func TestTenantWithManyKeysLeavesRoom(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		const bulk, others = 300, 5
		s := newTurns(20 + random.IntN(100))
		sent := map[int64]bool{}
		look := func() {
			s.sweepBegan()
			for id := range int64(bulk + others) {
				w := Wake{ID: id, Tenant: fmt.Sprint(max(id, bulk-1))}
				if !sent[id] && !s.add(fmt.Sprint("key", id), w) && id >= bulk {
					t.Fatalf("seed %d: no room for tenant %s", seed, w.Tenant)
				}
			}
			s.sweepEnded()
		}
		for look(); len(sent) < bulk+others; {
			if s.short {
				look()
			}
			wakes := s.take(1+random.IntN(5), roomy)
			if len(wakes) == 0 || s.len() > s.most {
				t.Fatalf("seed %d: %d ids wait after %d were taken", seed, s.len(), len(sent))
			}
			for _, w := range wakes {
				sent[w.ID] = true
			}
		}
		if len(s.byName) > 0 {
			t.Errorf("seed %d: %d tenants are left", seed, len(s.byName))
		}
	}
}
