package machine

import (
	"context"
	"slices"
	"testing"
)

// What a person saw is named by its identity and its latest claim. An id alone may be another item's by now.
func TestPeopleMoveWhatTheySaw(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	for name, tt := range map[string]struct {
		from State
		do   func(context.Context, []Version, Operator) ([]int64, error)
	}{
		"requeue": {Quarantined, f.RequeueAll},
		"abandon": {Rejected, f.AbandonAll},
		"hold":    {Pending, f.HoldAll},
	} {
		t.Run(name, func(t *testing.T) {
			f := f.with(t)
			item, other := f.stand(tt.from), Ref{ID: f.enqueue("other")}
			identity := f.identity(item.ID)
			before := f.row(item.ID).whole
			for _, stale := range []Version{{Ref{item.ID, item.Token + 1}, identity}, {item, f.identity(other.ID)}, {Ref{99999, 0}, identity}} {
				if ids, err := tt.do(t.Context(), []Version{stale}, operator); err != nil || len(ids) != 0 || f.row(item.ID).whole != before {
					t.Errorf("%+v moved %v, %v", stale, ids, err)
				}
			}
			if _, err := tt.do(t.Context(), []Version{{item, identity}}, Operator{Actor: "ada"}); err == nil {
				t.Error("without a reason: want an error")
			}
			ids, err := tt.do(t.Context(), []Version{{Ref{99999, 0}, identity}, {item, identity}}, operator)
			if err != nil || !slices.Equal(ids, []int64{item.ID}) {
				t.Errorf("moved %v, %v", ids, err)
			}
		})
	}
}

// An item that is held keeps what it has behind it: its attempts count, and the horizon goes on.
func TestHeldKeepsItsHorizon(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	item := f.claimed(f.enqueue("a"))
	if _, err := f.Retry(t.Context(), []Postponement{{Ref: item.Ref(), Code: "timeout"}}); err != nil {
		t.Fatal(err)
	}
	saw := []Version{{item.Ref(), f.identity(item.ID)}}
	if ids, err := f.HoldAll(t.Context(), saw, operator); err != nil || len(ids) != 1 {
		t.Fatal(ids, err)
	}
	f.pass(item.ID, DefaultPolicy().Horizon)
	if ids, err := f.RequeueAll(t.Context(), saw, operator); err != nil || len(ids) != 1 {
		t.Fatal(ids, err)
	}
	items, err := f.Claim(t.Context(), Claimer{Exporter: "stripe", Owner: "w2"}, []int64{item.ID})
	if err != nil || len(items) != 1 || items[0].Exhausted(DefaultPolicy()) == "" {
		t.Errorf("want it claimed as exhausted, since it may have arrived a day ago; got %+v, %v", items, err)
	}
}
