package machine

import (
	"encoding/json"
	"fmt"
	"testing"
)

// mappedTo returns a claimer that sends the feature chat of version 1 to a meter.
func mappedTo(t testing.TB, meter string) Claimer {
	rule := json.RawMessage(fmt.Sprintf(`{"meter": %q}`, meter))
	m, err := NewMapping([]string{"1"}, map[string]json.RawMessage{"chat": rule})
	if err != nil {
		t.Fatal(err)
	}
	return Claimer{Exporter: "stripe", Owner: owner, Scope: Scope{Mapping: m}}
}

func (f *fixture) enqueueChat() {
	f.db.Exec(f, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('tenant', 'chat', 'test', '1', '{"feature": "chat"}')`)
}

// sweepOne claims the only item, and checks the meter of its earlier attempts.
func (f *fixture) sweepOne(c Claimer, want string) *Item {
	f.Helper()
	items, err := f.Sweep(f.Context(), c, 0, 10)
	if err != nil || len(items) != 1 {
		f.Fatalf("sweep: %v, %v", items, err)
	}
	var rule struct{ Meter string }
	if text := items[0].FeatureRule; text != nil {
		err = json.Unmarshal(text, &rule)
	}
	if err != nil || rule.Meter != want {
		f.Fatalf("the item has the meter %q, want %q: %v", rule.Meter, want, err)
	}
	return &items[0]
}

func (f *fixture) handBack(it *Item, cost Cost) {
	f.Helper()
	back := Postponement{Ref: it.Ref(), Code: "test", Cost: cost, First: it.FirstAttempt}
	if _, err := f.Retry(f.Context(), []Postponement{back}); err != nil {
		f.Fatal(err)
	}
}

// Only an attempt that may have reached the provider ties an item to a mapping, in every kind of lane.
func TestItemKeepsTheMappingOfItsFirstAttempt(t *testing.T) {
	for _, order := range Orders {
		t.Run(string(order), func(t *testing.T) {
			f := newFixture(t, DefaultPolicy())
			to := func(meter string) Claimer {
				c := mappedTo(t, meter)
				c.Order = order
				c.Others = []Scope{{Mode: "live"}}
				return c
			}
			f.enqueueChat()
			f.handBack(f.sweepOne(to("unsent"), ""), Unsent)

			it := f.sweepOne(to("mistyped"), "")
			if _, err := f.Quarantine(t.Context(), []Hold{{Ref: it.Ref(), Code: "meter_unknown", First: true}}); err != nil {
				t.Fatal(err)
			}
			if err := f.Requeue(t.Context(), it.ID, "1", operator); err != nil {
				t.Fatal(err)
			}

			f.handBack(f.sweepOne(to("sent"), ""), Counted)
			f.handBack(f.sweepOne(to("later"), "sent"), Unsent)
			f.sweepOne(Claimer{Exporter: "stripe", Owner: owner}, "sent")
		})
	}
}

// An earlier release notes no mapping. Its items get the first that was stored, and no relay that stands aside stores one.
func TestUnnotedItemGetsTheFirstMapping(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.enqueueChat()
	f.handBack(f.sweepOne(Claimer{Exporter: "stripe", Owner: owner}, ""), Counted)
	if _, err := f.Claim(t.Context(), mappedTo(t, "aside"), []int64{}); err != nil {
		t.Fatal(err)
	}
	f.handBack(f.sweepOne(mappedTo(t, "first"), "first"), Counted)
	f.sweepOne(mappedTo(t, "second"), "first")
}
