package machine

import "testing"

// The database itself keeps every kind of claim out of a paused lane, and out of no other.
func TestNoClaimInAPausedLane(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.db.Exec(t, `INSERT INTO weir.lane_controls VALUES ('other', now(), 'ann', 'maintenance')`)
	for _, order := range Orders {
		f.clear()
		id := f.enqueue(string(order))
		before := f.row(id).whole
		claimer := Claimer{Exporter: "stripe", Owner: "w", Order: order}
		f.db.Exec(t, `UPDATE weir.lane_controls SET exporter = 'stripe'`)
		if items, err := f.Claim(t.Context(), claimer, []int64{id}); err != nil || len(items) > 0 {
			t.Errorf("%s: the claim got %v, %v", order, items, err)
		}
		if _, err := f.Sweep(t.Context(), claimer, 0, 10); err != nil || f.row(id).whole != before {
			t.Errorf("%s: the sweep left %s, %v", order, f.row(id).whole, err)
		}
		f.db.Exec(t, `UPDATE weir.lane_controls SET exporter = 'other'`)
		if items, err := f.Sweep(t.Context(), claimer, 0, 10); err != nil || len(items) != 1 {
			t.Errorf("%s: after the pause, the sweep got %v, %v", order, items, err)
		}
	}
}
