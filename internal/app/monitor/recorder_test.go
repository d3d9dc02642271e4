package monitor

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// played is a recorder whose relay's status and clock the test decides.
type played struct {
	Recorder
	t   *testing.T
	now sample
}

func play(t *testing.T, db *pgtest.DB, owner string, mode replication.Mode) *played {
	p := &played{t: t}
	p.DB, p.Redact = pgtest.Open(t, db.URL(), machine.SessionParameters()), strings.NewReplacer("hunter2", "…").Replace
	p.now.at = time.Date(2026, 1, 1, 0, 0, int(owner[0]), 0, time.UTC)
	p.now.Status = relay.Status{Owner: owner, StartedAt: p.now.at, Stream: &replication.Status{Mode: mode}, Lanes: []relay.LaneStatus{{Name: "stripe"}}}
	p.begin(&p.now)
	return p
}

// try lets two seconds pass, in which change happens.
func (p *played) try(change func(*relay.LaneStatus)) error {
	p.now.at, p.now.Lanes = p.now.at.Add(2*time.Second), slices.Clone(p.now.Lanes)
	change(&p.now.Lanes[0])
	s := new(p.now)
	p.take(s)
	return p.write(p.t.Context(), s, time.Hour)
}

func (p *played) ticks(n int, change func(*relay.LaneStatus)) {
	p.t.Helper()
	for range n {
		if err := p.try(change); err != nil {
			p.t.Fatal(err)
		}
	}
}

func idle(*relay.LaneStatus) {}

func sendsTen(l *relay.LaneStatus) {
	l.Activity.Outcomes[exporter.Accepted] += 10
	l.Activity.Latency[3] += 10
}

func total(t *testing.T, db *pgtest.DB, width time.Duration) (sum Rollup) {
	t.Helper()
	all, err := ReadRollups(t.Context(), db.Pool(), width, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range all {
		sum = sum.Plus(r)
	}
	return sum
}

func TestRollupsAddUpOverRelays(t *testing.T) {
	db := pgtest.Migrated(t)
	a, b := play(t, db, "a", replication.Streaming), play(t, db, "b", replication.Standby)
	b.ticks(3, sendsTen)
	if got := total(t, db, time.Minute); got.Committed != nil || b.report.Lanes["stripe"].Committed != nil {
		t.Error("a relay that doesn't stream can't know what was committed")
	}
	a.ticks(8, func(l *relay.LaneStatus) { sendsTen(l); l.Activity.Committed += 14 })
	if l := a.report.Lanes["stripe"]; l.Sent != 5 || *l.Committed != 7 {
		t.Errorf("want 5 sent and 7 committed a second, got %v and %v", l.Sent, *l.Committed)
	}
	for _, p := range []*played{a, b} {
		p.now.Relays = []home.Relay{{Lanes: map[string]home.Lane{"stripe": {}}}}
		p.ticks(2, func(l *relay.LaneStatus) { l.Paused = "unreachable" })
	}
	for _, width := range []time.Duration{time.Minute, 15 * time.Minute} {
		if got := total(t, db, width); got.Sent != 110 || *got.Committed != 112 || got.Latency != (relay.Histogram{3: 110}) || got.PausedSeconds != 4 {
			t.Errorf("by %v: got %+v", width, got)
		}
	}
}

func TestFailedWriteGoesWithTheNextAndIdleRelayWritesNothing(t *testing.T) {
	db := pgtest.Migrated(t)
	p := play(t, db, "a", replication.Streaming)
	db.Exec(t, `ALTER TABLE weir.events RENAME TO away`)
	if p.try(sendsTen) == nil {
		t.Fatal("want an error without the table")
	}
	db.Exec(t, `ALTER TABLE weir.away RENAME TO events`)
	p.ticks(5, idle)
	if got := total(t, db, time.Minute).Sent; got != 10 || p.report.Busy {
		t.Errorf("want 10 sent and no rate any more, got %d and %+v", got, p.report)
	}
	changes := p.Changes()
	db.Exec(t, `DROP TABLE weir.reports`) // any write would fail
	p.ticks(100, func(l *relay.LaneStatus) { l.Progress = p.now.at; p.now.Stream.LagBytes++ })
	if p.Changes() != changes {
		t.Error("an idle relay asks for audits")
	}
}

// The report has the problems of all jobs, the recorder's too.
func TestProblemsAreReportedWithoutFigures(t *testing.T) {
	db := pgtest.Migrated(t)
	p := play(t, db, "a", replication.Streaming)
	p.Problems = func() []problem.Case { return []problem.Case{{Code: "job.overdue"}} }
	db.Exec(t, `ALTER TABLE weir.rollups RENAME TO away`)
	if p.try(sendsTen) == nil {
		t.Fatal("want an error without the table")
	}
	if err := db.Pool().QueryRow(t.Context(), `SELECT FROM weir.reports WHERE report::text ~ 'job.overdue'`).Scan(); err != nil {
		t.Error(err)
	}
}

func TestEventsTellAPauseOnceAndNoSecret(t *testing.T) {
	db := pgtest.Migrated(t)
	p := play(t, db, "a", replication.Streaming)
	p.now.Troubles = []relay.Trouble{{Step: relay.StepLook, Error: "password hunter2\x00"}}
	for range 3 {
		p.ticks(3, func(l *relay.LaneStatus) { l.Paused, l.OldestSeconds = "unreachable", new(60.0) })
		p.ticks(2, func(l *relay.LaneStatus) { l.Paused = "" })
		p.ticks(1, func(l *relay.LaneStatus) { l.OldestSeconds = new(0.0) })
	}
	events, err := ReadEvents(t.Context(), db.Pool(), 100)
	if err != nil {
		t.Fatal(err)
	}
	told := p.written
	for _, e := range events {
		told += e.Text
	}
	for text, want := range map[string]int{"`a` started": 1, "took the slot": 1, "fails at reading items (step look)": 1, "stopped sending: unreachable": 1, "sends again, after 6s": 1, "caught up within 4s": 1, "hunter2": 0} {
		if got := strings.Count(told, text); got != want {
			t.Errorf("want %q %d times, got %d in %s", text, want, got, told)
		}
	}
}

func TestSilentRelayHasNoReport(t *testing.T) {
	db := pgtest.Migrated(t)
	tx, err := db.Pool().Begin(t.Context()) // now() stands still in it
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // the database is dropped
	if _, err := tx.Exec(t.Context(), `
WITH given (owner, seen, reported, busy) AS (
    VALUES ('a', 25, 11, true), ('b', 25, 13, true), ('c', 35, 9000, false), ('d', 45, 9001, false), ('e', 1, 14, true), ('gone', 200, 200, false)
), relays AS (
    INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
    SELECT owner, '1', to_timestamp(reported), now() - seen * interval '1 second', '{}' FROM given
)
INSERT INTO weir.reports SELECT to_timestamp(reported), owner, now() - reported * interval '1 second', json_build_object('busy', busy) FROM given`); err != nil {
		t.Fatal(err)
	}
	f, err := ReadFleet(t.Context(), tx)
	var got []string
	for _, r := range f.Relays {
		got = append(got, r.Does())
	}
	if want := []string{"delivers by polling", "is silent", "delivers by polling", "is silent", "hasn't reported"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestPruneKeepsTwoDaysOfMinutesAndNinetyOfTheRest(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.rollups (minutes, at, lane, sent) SELECT m, now() - d * interval '1 day', 'stripe', d FROM unnest('{1,15}'::int[]) m, unnest('{1,3,91}'::int[]) d;
INSERT INTO weir.events (at, kind, text, by) SELECT now() - d * interval '1 day', 'k', 't', 'a' FROM unnest('{89,91}'::int[]) d;
INSERT INTO weir.reports SELECT to_timestamp(n), 'a', now() - interval '2 days', '{}' FROM generate_series(1, 2) n;
INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('a', '1', to_timestamp(1), '{}')`)
	if n, err := Prune(t.Context(), relaytest.Pool(t, db)); n != 5 || err != nil {
		t.Errorf("want 3 rollups, an event and a report removed, got %d, %v", n, err)
	}
	if minutes, quarters := total(t, db, time.Minute).Sent, total(t, db, 15*time.Minute).Sent; minutes != 1 || quarters != 4 {
		t.Errorf("the ages of what is left add up to %d and %d days", minutes, quarters)
	}
}
