package machine

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"
)

// What another history may have sent counts as attempted since then, also where producers report it again.
// What can't be read says nothing, and holds up nobody.
func TestGaps(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	now := time.Now().UTC()
	ago := func(hours float64) time.Time { return now.Add(-time.Duration(hours * float64(time.Hour))) }
	gap := func(from, to float64) string {
		return fmt.Sprintf("[%s,%s)", ago(from).Format(time.RFC3339), ago(to).Format(time.RFC3339))
	}
	gaps := fmt.Sprintf("%s,%s", gap(30, 28), gap(5, 4))
	// Before 40 hours ago rows may have been sent elsewhere, but no usage is missing from then.
	home := Home{Gaps: fmt.Sprintf("{(,%s),%s}", ago(40).Format(time.RFC3339), gaps), Lost: "{" + gaps + "}"}

	const fresh, known, forgotten = "new", "known to the provider", "forgotten by the provider"
	tests := []struct {
		what     string
		used     any     // the payload's timestamp
		inserted float64 // hours ago
		want     string
	}{
		{"usage of now", ago(0), 0, fresh},
		{"usage between the gaps", ago(20), 0, known},
		{"usage of the last gap", ago(4.5), 0, known},
		{"usage since the last gap", ago(3), 0, fresh},
		{"usage of the first gap", ago(29), 0, forgotten},
		{"usage from before the gaps", ago(300), 0, forgotten},
		{"the same in seconds", ago(29).Unix(), 0, forgotten},
		{"the same with a fraction", ago(29).Format("2006-01-02T15:04:05.123456789Z"), 0, forgotten},
		{"the same elsewhere", ago(29).In(time.FixedZone("", 19800)).Format(time.RFC3339), 0, forgotten},
		{"row from the first gap", nil, 29, forgotten},
		{"row from between", ago(0), 20, known},
		{"row from long ago", ago(0), 50, forgotten},
		{"no time", nil, 0, fresh},
		{"a word", "yesterday", 0, fresh},
		{"no such day", "2026-02-31T00:00:00Z", 0, fresh},
		{"infinity", "infinity", 0, fresh},
		{"far too large", json.RawMessage("1e400"), 0, fresh},
		{"far too small", json.RawMessage("-1e400"), 0, fresh},
		{"an object", map[string]int{"seconds": 1}, 0, fresh},
	}
	for i, tt := range tests {
		payload, err := json.Marshal(map[string]any{"timestamp": tt.used})
		if err != nil {
			t.Fatal(err)
		}
		f.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', $1, 'test', '1', $2::text::jsonb)`,
			tt.what, string(payload))
		f.force(`UPDATE weir.outbox SET inserted_at = inserted_at - $2 * interval '1 hour' WHERE id = $1`, i+1, tt.inserted)
	}
	items, err := f.At(home).Sweep(t.Context(), Claimer{Exporter: "stripe", Owner: "w"}, 0, 100)
	if err != nil || len(items) != len(tests) {
		t.Fatalf("want all %d in one claim, got %d, %v", len(tests), len(items), err)
	}
	for i, it := range items {
		got := fresh
		switch {
		case it.PastHorizon:
			got = forgotten
		case !it.FirstAttempt:
			got = known
		}
		if got != tests[i].want {
			t.Errorf("%s: want it %s, got %s", tests[i].what, tests[i].want, got)
		}
	}
}

// Behind a pooler the server may change without a connection breaking. A store that is bound to the old one
// claims and settles nothing on the new one.
func TestOnlyAtHome(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	id := f.enqueue("a")
	away := f.At(Home{History: "7000000000000000000/00000001/16384"})
	who := Claimer{Exporter: "stripe", Owner: "w"}
	if items, err := away.Claim(t.Context(), who, []int64{id}); err != nil || len(items) > 0 {
		t.Errorf("claimed %v, %v", items, err)
	}
	if items, err := away.Sweep(t.Context(), who, 0, 10); err != nil || len(items) > 0 {
		t.Errorf("swept %v, %v", items, err)
	}
	held := f.claimed(id)
	if settled, err := away.Accept(t.Context(), []Acceptance{{Ref: held.Ref(), ProviderRef: "r"}}); err != nil || len(settled) > 0 {
		t.Errorf("accepted %v, %v", settled, err)
	}
	if got := f.row(id).State; got != Leased {
		t.Errorf("the item is %s", got)
	}
}
