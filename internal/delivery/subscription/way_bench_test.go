package subscription

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

// saving is a shortcut of the mover, in the case that it was made for.
type saving struct {
	name     string
	deadRows int // beside an old snapshot
	newRows  int // before each Drain
	setUp    func(snapshotWorld)
	// One of these takes the shortcut away: for good, or before each Drain.
	remove  func(snapshotWorld)
	disable func(*mover)
}

var savings = []saving{
	{name: "usual", newRows: 1, disable: func(m *mover) { m.fallbacks.pausedUntil = time.Now().Add(time.Hour) }},
	{name: "generated", newRows: 1, remove: func(w snapshotWorld) { w.patch("prepared_sql", "CASE WHEN ", "CASE WHEN true OR ") }},
	{name: "announced", deadRows: 100_000, newRows: 1, disable: func(m *mover) { m.announcements.makeSearchDue() }},
	{name: "listed", deadRows: 1_000_000, newRows: 10_000, disable: func(m *mover) {
		m.relay = nil
		m.announcements.wastedPages = 0
		m.fallbacks.pausedUntil = time.Now().Add(time.Hour)
	}},
	{name: "place", deadRows: 8000, newRows: 1, disable: func(m *mover) { m.place = pgtype.TID{} }},
	{name: "counts", deadRows: 8000, newRows: 1, remove: func(w snapshotWorld) { w.patch("move_carefully", "IF bloated", "IF false") }},
	{name: "standby", deadRows: 100_000, disable: func(m *mover) { m.announcements.makeSearchDue() },
		setUp: func(w snapshotWorld) {
			w.state.Streaming = false
			w.state.Standby = true
		}},
}

// patch replaces a text in one of weir's functions.
func (w outboxWorld) patch(function, old, with string) {
	source := `pg_get_functiondef('weir.` + function + `'::regproc)`
	w.has(`SELECT strpos(`+source+`, '`+old+`') > 0`, "true")
	w.exec(w.text(`SELECT replace(`+source+`, '`+old+`', '`+with+`')`) + `; SELECT weir.create_move_functions()`)
}

// BenchmarkSavings has the figures of README.md.
func BenchmarkSavings(b *testing.B) {
	for _, s := range savings {
		b.Run(s.name+"/with", func(b *testing.B) { s.measure(b, false) })
		b.Run(s.name+"/without", func(b *testing.B) { s.measure(b, true) })
	}
}

func (s saving) measure(b *testing.B, without bool) {
	w := ownOutbox(b).plain().streaming()
	m := w.mover.mover
	if s.deadRows > 0 {
		w.bloat(fmt.Sprintf(`INSERT INTO outbox (tenant, kind, payload) SELECT 'old', 'paid', '{}' FROM generate_series(8001, %d);
			DELETE FROM outbox`, s.deadRows))
	}
	if s.setUp != nil {
		s.setUp(w)
	}
	if without && s.remove != nil {
		s.remove(w)
	}
	drain := func() {
		w.exec(fmt.Sprintf(`SELECT emit('a', n) FROM generate_series(1, %d) n`, s.newRows))
		w.hear()
		if without && s.disable != nil {
			s.disable(m)
		}
		if err := w.mover.Drain(b.Context()); err != nil {
			b.Fatal(err)
		}
	}

	m.db = w.relay
	drain() // makes the plans
	before := w.relayCPU()
	for b.Loop() {
		drain()
	}
	b.ReportMetric(float64((w.relayCPU()-before).Microseconds())/float64(b.N), "server-µs/op")
	b.ReportMetric(0, "ns/op") // it would include the inserts

	*w.counter = pageCounter{db: w.relay}
	m.db = w.counter
	drain()
	b.ReportMetric(float64(w.counter.pages), "pages/op")
	b.ReportMetric(float64(w.counter.transactions), "statements/op")
}

// relayCPU returns the CPU time of the server's process that serves the relay, which uses only one connection here.
func (w outboxWorld) relayCPU() time.Duration {
	var pid int
	if err := queryRow(w.Context(), w.relay, []any{&pid}, `SELECT pg_backend_pid()`); err != nil {
		w.Fatal(err)
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid))
	if err != nil {
		w.Skip("it needs a server on this machine, and Linux:", err)
	}
	var spent time.Duration
	if _, err := fmt.Sscan(string(text), &spent); err != nil {
		w.Fatal(err)
	}
	return spent
}
