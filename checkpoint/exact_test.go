package checkpoint

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/effort"
)

// seeds are the runs of the random tests.
func seeds(t *testing.T) []uint64 {
	return effort.Pick([]uint64{1}, []uint64{1, 2, uint64(time.Now().UnixNano())})
}

// The counts are those at the row's position, whatever was committed, rolled back or truncated before it,
// and over every orderly stop and start.
func TestCountsAreExactAtEveryPosition(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	for _, seed := range seeds(t) {
		r := setUp(t)
		w := watch(t, r.url, r.slot)
		r.start().streaming()
		s := sample(t, r.pool, r.slot)
		random := rand.New(rand.NewPCG(seed, 99))
		stop := traffic(t, r.pool, seed, 3, true)
		for range 4 {
			letRun(t, time.Duration(200+random.IntN(400))*time.Millisecond)
			r.stop()
			before := r.row()
			if confirmed := r.confirmed(); confirmed != before.LSN {
				t.Errorf("after an orderly stop the server knows %v, the row %v", confirmed, before.LSN) // or each deploy would replay changes
			}
			r.start().streaming()
		}
		s.sees(20)
		stop()
		r.counted()
		r.durable()
		s.verify(w, 20)
		if n := r.logs.count("changed outside weir"); n != 0 {
			t.Errorf("%d warnings of deletions, though all were announced", n)
		}
		if v, _ := r.counter.Checkpoint(); v.Inexact {
			t.Error("the counter says that it is inexact")
		}
	}
}

// letRun lets the traffic run: the test must pass at any moment of it.
func letRun(t *testing.T, d time.Duration) {
	select {
	case <-t.Context().Done():
	case <-time.After(d):
	}
}
