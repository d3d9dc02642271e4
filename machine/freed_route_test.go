package machine

import "testing"

// A quarantine frees only the route of an item that was meant for the stream, and was never sent.
func TestQuarantineFreesOnlyAnUnusedStream(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	for name, tt := range map[string]struct {
		route, want Route
		neverSent   bool
	}{
		"meant for the stream":         {route: Streamed, neverSent: true, want: NoRoute},
		"streamed before":              {route: Streamed, want: Streamed},
		"meant for a single call":      {route: SingleCall, neverSent: true, want: SingleCall},
		"sent as a single call before": {route: SingleCall, want: SingleCall},
	} {
		id := f.enqueue(name)
		claimer := Claimer{Exporter: "stripe", Owner: "w", Routing: Routing{Usual: tt.route}}
		items, err := f.Claim(t.Context(), claimer, []int64{id})
		if err != nil || len(items) != 1 || items[0].Route != tt.route {
			t.Fatalf("%s: claimed %+v: %v", name, items, err)
		}
		if _, err := f.Quarantine(t.Context(), []Hold{{Ref: f.ref(id), Code: "c", First: tt.neverSent}}); err != nil {
			t.Fatal(err)
		}
		var streamed *bool
		err = f.db.Pool().QueryRow(t.Context(), `SELECT streamed FROM weir.deliveries WHERE id = $1`, id).Scan(&streamed)
		if got := RouteOf(streamed); err != nil || got != tt.want {
			t.Errorf("%s: the route is %v, want %v: %v", name, got, tt.want, err)
		}
	}
}
