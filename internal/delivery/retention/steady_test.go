package retention

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

var tenMinutes = purge.Retention{Lane: "a", Keep: 10 * time.Minute, Accepted: true, ForgetIdentities: true}

// messages is like items, with ages in minutes.
func messages(n int, lane, state string, enqueued, settled int) string {
	return strings.ReplaceAll(items(n, lane, state, enqueued, settled), " days'", " minutes'")
}

func mustRemove(t *testing.T, l *Lane, want int64) {
	t.Helper()
	if n, err := l.Remove(t.Context()); n != want || err != nil {
		t.Fatalf("removed %d, %v, want %d", n, err, want)
	}
}

func TestOnlyMessagesAreForgotten(t *testing.T) {
	db := pgtest.Migrated(t)
	store := storeOn(t, db.URL())
	db.Exec(t, `INSERT INTO weir.meters (meter, mode, exporter, aggregate)
		VALUES ('m', 'test', 'metered', 'sum'), ('n', 'test', 'broker', 'sum');
		INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('w', '1', now(), '{"broker": {"type": "kafka"}}')`)
	for _, lane := range []string{"hooks", "unasked", "metered", "broker"} {
		db.Exec(t, messages(1, lane, "accepted", 11, 11))
		rule := tenMinutes
		rule.Lane = lane
		rule.ForgetIdentities = lane == "hooks" || lane == "metered"
		mustRemove(t, &Lane{Store: store, Rule: rule}, 1)
	}
	if got := text(t, db, `SELECT string_agg(exporter, ' ' ORDER BY exporter) FROM weir.removed_items`); got != "broker metered unasked" {
		t.Errorf("these lanes have left identities: %s", got)
	}
}

// Items that a backlog has held up wait neither for the round nor for the next day.
func TestLateItemsGoSoon(t *testing.T) {
	db := pgtest.Migrated(t)
	l := &Lane{Store: storeOn(t, db.URL()), Rule: tenMinutes, Interval: time.Hour}
	mustRemove(t, l, 0)
	db.Exec(t, messages(5, "a", "accepted", 20, 2)+messages(3, "a", "accepted", 12, 12))
	mustRemove(t, l, 3)
	db.Exec(t, `SET LOCAL session_replication_role = replica;
		UPDATE weir.outbox SET inserted_at = inserted_at - interval '11 minutes';
		UPDATE weir.deliveries SET accepted_at = accepted_at - interval '11 minutes'`)
	mustRemove(t, l, 5)
}

// A removal doesn't read again what earlier ones have left to an old snapshot, even behind an item that stays.
func TestRemovalBesideAnOldSnapshot(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, messages(1, "a", "uncertain", 12, 12))
	snapshot, err := db.Pool().BeginTx(t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Rollback(t.Context())
	if _, err := snapshot.Exec(t.Context(), `SELECT 1`); err != nil {
		t.Fatal(err)
	}
	pool := pgtest.Open(t, db.URL(), machine.SessionParameters())
	l := &Lane{Rule: tenMinutes, Interval: time.Hour}
	pagesFor := func(n int) int64 {
		db.Exec(t, messages(n, "a", "accepted", 11, 11))
		const sql = `SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint FROM pg_class WHERE relnamespace = 'weir'::regnamespace`
		var before, after int64
		err := pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
			if err := tx.QueryRow(t.Context(), sql).Scan(&before); err != nil {
				return err
			}
			l.Store = purge.Store{DB: tx}
			mustRemove(t, l, int64(n))
			return tx.QueryRow(t.Context(), sql).Scan(&after)
		})
		if err != nil {
			t.Fatal(err)
		}
		return after - before
	}
	pagesFor(10 * page)
	pagesFor(10)
	early := pagesFor(10)
	full := pagesFor(30 * page)
	late := pagesFor(10)
	t.Logf("a small removal read %d pages, and later %d; a large one %d for an item", early, late, full/(30*page))
	if late > early+early/4 {
		t.Errorf("a removal read %d pages, and after more removals %d", early, late)
	}
}

func TestPauseFollowsTheRate(t *testing.T) {
	for perSecond, want := range map[float64]time.Duration{0: time.Hour, 1: time.Hour, 500: 10 * time.Second, 20_000: shortestPause} {
		var p pace
		now := time.Now()
		pause := time.Hour
		for range 30 {
			now = now.Add(pause)
			p.note(now, time.Second, int64(math.Round(perSecond*pause.Seconds())))
			pause = p.pause(time.Hour)
		}
		if pause.Round(time.Second) != want {
			t.Errorf("at %v a second the pause is %v, want %v", perSecond, pause, want)
		}
	}
	if got := (&Lane{Rule: tenMinutes, Interval: time.Hour}).Pause(); got != time.Minute {
		t.Errorf("a quiet lane that keeps ten minutes pauses for %v", got)
	}
}

// A single backlog is worked off gently. Only one that grows ends the pauses between pages.
func TestHurriesOnlyWhileFallingBehind(t *testing.T) {
	var p pace
	var got []bool
	for _, seconds := range []time.Duration{1, 600, 100, 150, 60, 2} {
		p.note(time.Now(), seconds*time.Second, step)
		got = append(got, p.fallsBehind)
	}
	if fmt.Sprint(got) != "[false false false true true false]" {
		t.Errorf("got %v", got)
	}
}

func TestInflowIsEstimatedForEachLane(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, items(500, "b", "accepted", 3, 3)+messages(2000, "b", "accepted", 60, 60)+
		messages(500, "a", "accepted", 11, 11)+messages(1000, "a", "accepted", 5, 5))
	got, err := ReadInflows(t.Context(), pgtest.Open(t, db.URL(), nil), []purge.Retention{tenMinutes})
	if err != nil || len(got) != 2 {
		t.Fatalf("got %+v, %v", got, err)
	}
	for i, want := range []float64{144_000, 2000} {
		if daily := got[i].Over(24 * time.Hour); math.Abs(daily/want-1) > 0.02 {
			t.Errorf("%+v makes %.0f a day, want %.0f", got[i], daily, want)
		}
	}
}
