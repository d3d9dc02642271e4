package machine

import (
	"testing"
	"time"
)

// waiting returns a pending item with a Wait and a delay. An earlier attempt of it may have arrived.
func (f *fixture) waiting(ref string, w Wait, delay time.Duration) int64 {
	f.Helper()
	id := f.enqueue(ref)
	p := Postponement{Code: "some_words", Delay: delay, Cost: Unsent, Wait: w}
	if got := f.postpone(f.claimed(id).Ref(), p); got.State != Pending {
		f.Fatalf("the item is %s", got.State)
	}
	return id
}

func (f *fixture) wantWait(id int64, want Wait, wantDue bool) {
	f.Helper()
	const sql = `
SELECT coalesce(wait_reason, ''), coalesce(wait_key, ''), next_attempt_at <= now() FROM weir.deliveries WHERE id = $1`
	var got Wait
	var due bool
	if err := f.pool.QueryRow(f.Context(), sql, id).Scan(&got.Reason, &got.Key, &due); err != nil {
		f.Fatal(err)
	}
	if got != want || due != wantDue {
		f.Errorf("item %d has %+v, due: %t; want %+v, due: %t", id, got, due, want, wantDue)
	}
}

var forAHold = Wait{Reason: "two_subscriptions", Key: "cus_1 tokens"}

func TestClearEndsOnlyTheWaitForSums(t *testing.T) {
	t.Parallel()
	f := newFixture(t, DefaultPolicy())
	forItsTime := Wait{Reason: "timestamp_ahead"}
	old := f.waiting("old", Wait{Reason: CodeAwaitingSums}, time.Hour)
	held := f.waiting("held", forAHold, Indefinitely)
	ahead := f.waiting("ahead", forItsTime, time.Hour)
	finding := Finding{IDs: []int64{old, held, ahead}, At: time.Now().Add(time.Second), Memory: time.Hour}
	if cleared, err := f.Clear(t.Context(), finding); err != nil || len(cleared) != 3 {
		t.Fatalf("cleared %v, %v", cleared, err)
	}
	f.wantWait(old, Wait{}, true)
	f.wantWait(held, forAHold, false)
	f.wantWait(ahead, forItsTime, false)
}

// Otherwise an item that is due would still count as waiting on purpose, and hide its lag.
func TestItemThatBecomesPendingLosesItsWait(t *testing.T) {
	t.Parallel()
	f := newFixture(t, DefaultPolicy())
	ctx := t.Context()
	check := func(_ []int64, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	hurried := f.waiting("hurried", forAHold, Indefinitely)
	check(f.Hurry(ctx, []int64{hurried}, operator))
	f.wantWait(hurried, Wait{}, true)

	failed := f.waiting("failed", Wait{Reason: "earlier_level"}, 0)
	f.postpone(f.claimed(failed).Ref(), Postponement{Code: "timeout"})
	f.wantWait(failed, Wait{}, true)

	requeued := f.waiting("requeued", Wait{Reason: "original_open"}, 0)
	check(f.Quarantine(ctx, []Hold{{Ref: f.claimed(requeued).Ref(), Code: "original_ineligible"}}))
	check(nil, f.Requeue(ctx, requeued, "1", operator))
	f.wantWait(requeued, Wait{}, true)

	recovered := f.waiting("recovered", forAHold, Indefinitely)
	now := time.Now()
	check(f.Distrust(ctx, Finding{IDs: []int64{recovered}, At: now.Add(time.Second), Exposed: now, Code: CodeUnverified}))
	check(nil, f.Recover(ctx, f.ref(recovered), RecoverRetry, operator))
	f.wantWait(recovered, Wait{}, true)
}
