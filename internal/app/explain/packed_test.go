package explain

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/retention"
	"github.com/weir-relay/weir/internal/lab/effort"
)

// pack packs all that is due, and returns how many items that was.
func (w *world) pack() int64 {
	w.t.Helper()
	n, err := retention.Pack(w.t.Context(), w.pool, "stripe")
	w.must(err)
	return n
}

// burst enqueues n items of a producer at random times of the minutes from a moment on, in all forms of time and value.
// fields is SQL for JSON that replaces parts of the payload.
func (w *world) burst(seed uint64, from time.Time, minutes, n int, fields string) {
	w.t.Helper()
	w.exec(`
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 'own', CASE n % 2 WHEN 0 THEN md5(ref)::uuid::text ELSE ref END, 'test',
       jsonb_build_object('customer', 'cus_1', 'meter', 'tokens',
           'value', CASE n % 3 WHEN 0 THEN to_jsonb(r % 100) WHEN 1 THEN to_jsonb((r % 1000)::text) ELSE to_jsonb(r % 7 + 0.25) END,
           'timestamp', CASE r % 4 WHEN 0 THEN to_jsonb(floor(extract(epoch FROM at))) WHEN 1 THEN to_jsonb(at)
                        WHEN 2 THEN to_jsonb(to_char(at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"'))
                        ELSE to_jsonb(to_char(at AT TIME ZONE 'UTC' + '330 minutes', 'YYYY-MM-DD"T"HH24:MI:SS"+05:30"')) END) || `+fields+`
  FROM generate_series(1, $4::int) n, concat($1::text, '-', n) ref, abs(hashtext(ref)::bigint) r,
       CAST($2::timestamptz + r % ($3::bigint * 60000) * interval '1 millisecond' AS timestamptz) at`,
		strconv.FormatUint(seed, 10), from, minutes, n)
}

// history gives cus_1 random usage of every kind around a change of price, and an invoice for each side. It returns the
// time of that change.
func (w *world) history(seed uint64) time.Time {
	random := rand.New(rand.NewPCG(seed, 0))
	start := begins.Add(day)
	change := start.Add(time.Duration(65+random.IntN(50)) * time.Minute)
	meters := []string{"tokens", "calls", "seats", "users", "stored"}
	for range 2 {
		for range 15 {
			after := day + time.Duration(random.IntN(240))*time.Minute
			tenant := []string{"acme", "beta"}[random.IntN(2)]
			w.use(tenant, meters[random.IntN(len(meters))], after, 1+random.IntN(99), strconv.Itoa(random.IntN(3)))
		}
		w.count()
	}
	w.burst(random.Uint64(), start, 240, 320, `'{}'`)
	w.burst(random.Uint64(), change.Add(-8*time.Minute), 16, 150, `'{}'`)
	w.burst(random.Uint64(), start, 120, 130, `'{"dimensions": {"model": "large"}}'`)
	w.burst(random.Uint64(), start, 240, 40, `jsonb_build_object('dimensions', jsonb_build_object('model', n % 5))`)
	w.burst(random.Uint64(), start, 8, 60, `'{"meter": "events"}'`)
	w.burst(random.Uint64(), start, 8, 60, `'{"meter": "disks"}'`)
	w.burst(random.Uint64(), start, 60, 60, `'{"customer": "cus_2"}'`)
	w.enqueue("usage", "correction", day+3*time.Hour, -random.IntN(50), `{}`, "")
	w.enqueue("carry", "carried", day+3*time.Hour, 30, `{}`, "")
	w.enqueue("usage", "quarantined", day, 7, `{}`, "manual")
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, payload)
		SELECT 'own', 'adjustment', 'c', 'test', jsonb_build_object('meter', 'tokens', 'cancel', 'weir_' || encode(identity, 'hex'))
		  FROM weir.outbox WHERE tenant_key = 'own' ORDER BY id OFFSET $1 LIMIT 1`, random.IntN(320))
	w.send()
	w.force(fmt.Sprintf(`
		ALTER TABLE weir.outbox DISABLE TRIGGER immutable;
		UPDATE weir.outbox SET inserted_at = coalesce(weir.used_at(payload), '%[1]s');
		UPDATE weir.deliveries d SET first_attempt_at = at, accepted_at = at
		  FROM weir.outbox o, CAST(inserted_at + CASE (o.id + %[2]d) %% 150 WHEN 0 THEN interval '9 hours' ELSE '1 second' END AS timestamptz) at
		 WHERE o.id = d.id AND state = 'accepted';
		UPDATE weir.deliveries SET state = 'confirmed', confirmed_at = accepted_at WHERE state = 'accepted' AND id %% 3 = 0;
		UPDATE weir.deliveries SET state = 'rejected', last_error = 'refused' WHERE state = 'accepted' AND (id + %[2]d) %% 170 = 1`,
		start.Format(time.RFC3339), random.IntN(150)))
	var lines []feeds.Line
	for _, meter := range append(meters, "events", "disks") {
		first := lineOf(meter, 5)
		second := lineOf(meter, 5)
		first.End = change
		first.Fixed = start.Add(5 * time.Hour)
		first.Drafted = first.Fixed
		second.Start = change
		second.Invoice = "in_2"
		lines = append(lines, first, second)
	}
	w.invoice(lines...)
	return change
}

// answer returns a report and its events as text, and whether sums have stood for some items.
func (w *world) answer(c Config, q Query) (answer string, summed bool) {
	w.t.Helper()
	r := read(w.t, c, q)
	text, err := json.MarshalIndent(r, "", " ")
	w.must(err)
	summed = slices.ContainsFunc(r.reader.sources.all[0].items, func(i *items) bool { return i.summed })
	return string(text) + "\n" + strings.Join(events(w.t, r), "\n"), summed
}

// The answers are the same whether items are read one by one, in bundles or in packs.
func TestPackingChangesNoAnswer(t *testing.T) {
	t.Parallel()
	for seed := range effort.Pick[uint64](2, 20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			change := w.history(seed)
			queries := []Query{
				{Name: "in_1"},
				{Name: "in_2", Hour: change},
				{Name: "cus_1", At: change, Hour: change.Add(time.Hour), Skip: 20},
				{Name: "acme", Hour: begins.Add(day), Summarize: true},
				{Name: "own", At: begins},
				{Name: "cus_2"},
			}
			usual := configOf(Database{Pool: w.pool})
			slow := usual
			slow.oneByOne = []string{"tokens", "events", "disks"}
			var want []string
			for _, q := range queries {
				answer, _ := w.answer(slow, q)
				want = append(want, answer)
			}
			compare := func() {
				t.Helper()
				anySummed := false
				for i, q := range queries {
					answer, summed := w.answer(usual, q)
					sameLines(t, answer, want[i])
					anySummed = anySummed || summed
				}
				same(t, anySummed, "true")
			}
			compare()
			same(t, w.pack() > 800, "true")
			compare()
		})
	}
}

// sameLines shows where two long texts begin to differ.
func sameLines(t *testing.T, got, want string) {
	t.Helper()
	gotLines := strings.Split(got, "\n")
	wantLines := strings.Split(want, "\n")
	for i := range min(len(gotLines), len(wantLines)) {
		if gotLines[i] != wantLines[i] {
			t.Errorf("line %d: got %s, want %s after\n%s", i+1, gotLines[i], wantLines[i], strings.Join(wantLines[max(0, i-15):i], "\n"))
			return
		}
	}
	same(t, len(gotLines), strconv.Itoa(len(wantLines)))
}
