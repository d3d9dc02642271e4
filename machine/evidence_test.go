package machine

import "testing"

// Evidence is about one claim. After a failover that lost commits, the id that somebody remembers is another
// item's.
func TestConfirmNamesTheClaim(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.Store = NewStore(f.pool, DefaultPolicy()) // with real tokens
	before := f.claimed(f.enqueue("before")).Ref()
	f.clear() // the commits are lost, and the ids begin again
	id := f.enqueue("after")
	if id != before.ID {
		t.Fatalf("want the id again, got %d for %d", id, before.ID)
	}
	f.acceptAll([]Ref{f.claimed(id).Ref()})
	if ids, err := f.Confirm(t.Context(), []Ref{before}); err != nil || len(ids) != 0 {
		t.Errorf("confirmed %v, %v: the evidence is about another item", ids, err)
	}
	if ids, err := f.Confirm(t.Context(), []Ref{f.ref(id)}); err != nil || len(ids) != 1 {
		t.Errorf("confirmed %v, %v: want the item", ids, err)
	}
}

// What a provider reports of one destination says nothing about what was sent elsewhere.
func TestReportsStayWithTheirDestination(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	id := f.enqueue("a")
	f.acceptAll([]Ref{f.claimed(id).Ref()})
	refusal := []Refusal{{f.identity(id), Cause{Code: "archived_meter"}}}
	for _, other := range []Destination{{"other", "", "test"}, {"stripe", "", "live"}, {}} {
		if ids, err := f.Report(t.Context(), other, refusal); err != nil || len(ids) != 0 {
			t.Errorf("%+v: rejected %v, %v", other, ids, err)
		}
	}
	if ids, err := f.Report(t.Context(), Destination{"stripe", "acct_1", "test"}, refusal); err != nil || len(ids) != 1 {
		t.Errorf("rejected %v, %v: an item that names no account is sent to the lane's", ids, err)
	}
}

// Many uncertain items are settled at once, each as its evidence says, and none but the one that was meant.
func TestRecoverAll(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	var settles []Recovery
	for i, to := range []State{Accepted, Pending, Rejected, Accepted, Accepted} {
		item := f.claimed(f.enqueue(string(rune('a' + i))))
		if _, err := f.Doubt(t.Context(), []Failure{{item.Ref(), Cause{Code: "timeout"}}}); err != nil {
			t.Fatal(err)
		}
		settles = append(settles, Recovery{item.Ref(), item.Identity, to, "the sum says so"})
	}
	settles[3].Token++
	settles[4].Identity[0]++ // the id is another item's by now
	ids, err := f.RecoverAll(t.Context(), settles, operator)
	if err != nil || len(ids) != 3 {
		t.Fatalf("recovered %v, %v: want the first three", ids, err)
	}
	sights, err := f.Lookup(t.Context(), Claimer{Exporter: "stripe"}, []int64{1, 2, 3, 4, 5})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range sights {
		if want := [...]State{Accepted, Pending, Rejected, Uncertain, Uncertain}[s.ID-1]; s.State != want {
			t.Errorf("item %d is %s, want %s", s.ID, s.State, want)
		}
	}
	if again, err := f.RecoverAll(t.Context(), settles, operator); err != nil || len(again) != 0 {
		t.Errorf("again: %v, %v", again, err)
	}
	if _, err := f.RecoverAll(t.Context(), settles, Operator{Actor: "ada"}); err == nil {
		t.Error("want a reason to be demanded")
	}
}
