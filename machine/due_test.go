package machine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// What Due shows is what a claim takes, in every order, and it changes nothing.
func TestDueShowsWhatAClaimTakes(t *testing.T) {
	for _, order := range Orders {
		t.Run(string(order), func(t *testing.T) {
			f := waiting(t)
			f.force(`UPDATE weir.outbox SET order_key = 'k', source = 's' WHERE id = 1`)
			c := Claimer{Exporter: "stripe", Owner: "w", Order: order}
			var byID, byScan, claimed []string
			see := func(to *[]string) func(*Item) {
				return func(it *Item) {
					*to = append(*to, fmt.Sprint(it.ID, it.TenantKey, it.SubjectRef, it.Identity, it.OrderKey, it.Source, string(it.Payload)))
				}
			}
			for range 2 {
				byID, byScan = nil, nil
				if err := f.Due(t.Context(), c, []int64{1, 2, 3, 4, 99}, see(&byID)); err != nil {
					t.Fatal(err)
				}
				if err := f.DueAfter(t.Context(), c, 0, 100, see(&byScan)); err != nil {
					t.Fatal(err)
				}
			}
			items, err := f.Sweep(t.Context(), c, 0, 100)
			if err != nil {
				t.Fatal(err)
			}
			for i := range items {
				see(&claimed)(&items[i])
			}
			if len(claimed) == 0 || !slices.Equal(byID, claimed) || !slices.Equal(byScan, claimed) {
				t.Errorf("a claim takes %q, and shown were %q and %q", claimed, byID, byScan)
			}
		})
	}
}

// A look at many items doesn't carry large payloads, however well they are compressed.
func TestDueLeavesLargePayloads(t *testing.T) {
	f := waiting(t)
	f.force(`UPDATE weir.outbox SET payload = jsonb_build_object('text', repeat('ab', 100000)) WHERE id = 1`)
	err := f.DueAfter(t.Context(), Claimer{Exporter: "stripe"}, 0, 100, func(it *Item) {
		if it.ID == 1 && strings.Contains(string(it.Payload), "ab") {
			t.Errorf("%d bytes of payload came", len(it.Payload))
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
