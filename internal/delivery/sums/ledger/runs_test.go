package ledger

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

// timedRecords also reads an item's time, and refuses those before a cutover.
type timedRecords struct {
	records
	cutover time.Time
}

func (r timedRecords) Usage(it *machine.Item) (Usage, bool) {
	u, readable := r.records.Usage(it)
	var p struct{ Timestamp time.Time }
	err := json.Unmarshal(it.Payload, &p)
	u.At = p.Timestamp.Truncate(time.Second)
	return u, readable && err == nil && (u.Cancels != nil || !u.At.Before(r.cutover))
}

// A reader gets the same totals with runs, on each side of its bounds, and every item that isn't ordinary.
func TestRunsKeepTotals(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, "")
	d.Records = timedRecords{cutover: hour.Add(-time.Hour + 2*time.Second)}
	serial := 0
	use := func(kind, value string, at any) *machine.Item {
		if after, ok := at.(time.Duration); ok {
			at = hour.Add(after).In(time.FixedZone("", 3600)).Format(time.RFC3339Nano)
		}
		serial++
		return d.accept(kind, fmt.Sprint(serial), map[string]string{"customer": "cus_1", "value": value, "timestamp": at.(string)})
	}
	for i := range time.Duration(5) {
		use("usage", "1", -time.Hour+(4-i)*time.Second)
		use("usage", "10", time.Minute+i*time.Second)
		use("usage", "0.5", time.Minute+i*time.Second)
		use("usage", "100", 2*time.Minute+i*time.Second)
		use("usage", "1000", 3*time.Minute+i*time.Second)
		use("usage", "-1", time.Minute)
		use(Carry, "3", time.Minute)
	}
	use("usage", "10", 2*time.Minute-time.Microsecond)
	d.cancel(use("usage", "10", time.Minute+2*time.Second))
	d.reject(use("usage", "10", time.Minute+2*time.Second))
	use("usage", "many", time.Minute)
	use("usage", "10", "2026-02-30T00:00:00Z")

	read := func(runs *Runs) (totals string, entries int) {
		all := map[string]Total{}
		_, err := Ledger{d.Part}.Read(t.Context(), Query{Items: OfCustomers([]string{"cus_1"}), Since: hour.Add(-time.Hour), Runs: runs},
			func(e *Entry) {
				entries++
				key := fmt.Sprint(e.At.Truncate(time.Minute).Unix(), e.Kind, e.SubjectKind, e.State, e.Cancel != nil,
					e.Value.Sign(), e.Value.IsInteger())
				total := all[key]
				total.Add(Event{Value: e.Value, At: e.At})
				total.Plus(e.Rest())
				all[key] = total
			})
		must(t, err)
		return fmt.Sprint(all), entries
	}
	want, items := read(nil)
	spans := map[string][]Span{"cus_1": {
		{Start: hour.Add(time.Minute), End: hour.Add(2 * time.Minute), AcceptedBy: time.Now().Add(time.Hour)},
		{Start: hour.Add(2 * time.Minute), End: hour.Add(3 * time.Minute), AcceptedBy: hour},
	}}
	for saved, suffices := range map[int]func(*Entry) bool{
		0:         func(*Entry) bool { return false },
		3:         func(e *Entry) bool { return e.Value.IntPart() == 1000 },
		4 + 3 + 3: func(*Entry) bool { return true },
	} {
		if got, entries := read(&Runs{Spans: spans, Suffices: suffices}); got != want || items-entries != saved {
			t.Errorf("%d of %d entries, want %d fewer\ngot  %s\nwant %s", entries, items, saved, got, want)
		}
	}
}

// Databases with names of their own add up their windows' items. Twins and cancellations are still found across them.
func TestRunsOfSeveralDatabases(t *testing.T) {
	t.Parallel()
	a := newDatabase(t, "a")
	b := newDatabase(t, "b")
	var all Ledger
	for _, d := range []database{a, b} {
		d.Records = timedRecords{}
		all = append(all, d.Part)
		for i := range 10 {
			at := hour.Add(time.Duration(i) * time.Second).Format(time.RFC3339)
			d.accept("usage", at, map[string]string{"customer": "cus_1", "value": "100", "timestamp": at})
			it := d.accept(Window, d.Label+at, map[string]string{"customer": "cus_1", "value": "1", "timestamp": at})
			if i == 5 {
				b.cancel(it)
			}
		}
	}
	for name, want := range map[string]string{"": "1018 in 30", "other": "1018 in 16"} {
		_, err := b.DB.Exec(t.Context(), `UPDATE weir.cursors SET database_name = $1`, name)
		must(t, err)
		var sum, entries int64
		q := Query{Items: OfCustomers([]string{"cus_1"}), Since: hour, Runs: &Runs{Suffices: func(*Entry) bool { return true }}}
		_, err = all.Read(t.Context(), q, func(e *Entry) {
			entries++
			if e.Cancel == nil {
				sum += e.Value.Add(e.Rest().Sum).IntPart()
			}
		})
		must(t, err)
		equal(t, []string{fmt.Sprint(sum, " in ", entries)}, want)
	}
}
