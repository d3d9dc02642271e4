package machine

import (
	"testing"
	"time"
)

// A failover loses the latest commits, and the same ids come again for other items. The outcome of a call
// from before must not settle one of them, even if they were claimed since.
func TestClaimOfALostHistoryFitsNoOtherItem(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.Store = NewStore(f.pool, DefaultPolicy()) // with real tokens
	for event, settle := range settles() {
		t.Run(string(event), func(t *testing.T) {
			f := f.with(t)
			f.clear()
			lost := f.claimed(f.enqueue("lost with the old primary")).Ref()
			f.clear() // the end of the history is gone, and the sequence is where it was
			other := f.claimed(f.enqueue("another item")).Ref()
			if lost.ID != other.ID {
				t.Fatalf("ids %d and %d: nothing is shown", lost.ID, other.ID)
			}
			if n, err := settle(t.Context(), f, lost); n != 0 || err != nil {
				t.Errorf("the outcome of a lost claim: want nothing changed, got %d, %v", n, err)
			}
			if n, err := settle(t.Context(), f, other); n != 1 || err != nil {
				t.Errorf("the item's own claim: want it settled, got %d, %v", n, err)
			}
		})
	}
}

func TestTokensRise(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.Store = NewStore(f.pool, DefaultPolicy())
	id := f.enqueue("a")
	for last := int64(0); last < 20*maxStep/4; {
		token := f.claimed(id).Token
		if token <= last || token > last+maxStep {
			t.Fatalf("token %d after %d: want a step of 1 to %d", token, last, int64(maxStep))
		}
		last = token
		f.pass(id, time.Hour)
	}
}
