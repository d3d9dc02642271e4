package subscription

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func outbox(t *testing.T) outboxWorld { return withOutbox(t, pgtest.Migrated(t).URL()) }

// numbers returns "from … to".
func numbers(from, to int) string {
	var all []string
	for n := from; n <= to; n++ {
		all = append(all, strconv.Itoa(n))
	}
	return strings.Join(all, " ")
}

func TestMoveEnqueuesAndMarks(t *testing.T) {
	w := outbox(t)
	woken := map[string][]int64{}
	w.mover = NewMover(w.relay, "events", Config{}, slog.New(slog.DiscardHandler), func(lane string, ids []int64) { woken[lane] = ids })
	w.exec(`SELECT emit('a', 1), emit('b', 2); INSERT INTO event_outbox SELECT gen_random_uuid(), gen_random_uuid(),
		gen_random_uuid(), 'old', '{"n": 0}', 'sent'`)
	if s := w.status(); s.Waiting != 2 || s.Oldest == nil || s.Table != "public.event_outbox" || s.Problem != "" {
		t.Errorf("before the move: %+v", s)
	}
	w.empty()
	w.has(`SELECT count(*) FROM event_outbox e JOIN weir.items i ON i.subject_ref = 'public.event_outbox:' || e.outbox_id
		WHERE e.status = 'sent' AND e.sent_at IS NOT NULL AND i.order_key = e.aggregate_id::text AND i.state = 'pending'`, "2")
	if s := w.status(); s.Waiting != 0 || s.Oldest != nil || s.Items != 2 || len(woken["events"]) != 2 {
		t.Errorf("after the move: %+v, and the lanes were told of %v", s, woken)
	}
	w.sends("1 2")

	version := w.text(`SELECT xmin::text || xmax::text FROM weir.outbox_tables`)
	w.sends("")
	w.has(`SELECT xmin::text || xmax::text FROM weir.outbox_tables`, version) // an empty look writes nothing
}

// All rows of a transaction have the same now(), and reused space puts them anywhere in the table.
func TestMoveKeepsTheOrderOfInserts(t *testing.T) {
	w := outbox(t)
	w.exec(`SELECT emit('filler', 0) FROM generate_series(1, 300); DELETE FROM event_outbox WHERE random() < 0.7;
		UPDATE event_outbox SET status = 'sent'`)
	w.exec(`VACUUM event_outbox`)
	w.exec(`DO $$ BEGIN FOR n IN 1..1100 LOOP
		IF n % 100 = 0 THEN BEGIN PERFORM emit('a', n); EXCEPTION WHEN OTHERS THEN END; ELSE PERFORM emit('a', n); END IF;
		END LOOP; END $$`)
	w.sends(numbers(1, 1100))
}

func TestMoveFindsARowThatCommitsLate(t *testing.T) {
	w := outbox(t)
	commit := w.open(`SELECT emit('a', 1)`)
	w.exec(`SELECT emit('b', 2)`)
	w.sends("2")
	if w.moveOnce().quiet {
		t.Error("a look is quiet while a transaction is open")
	}
	commit()
	w.sends("1")
}

func TestBadRowHoldsBackOnlyItsKey(t *testing.T) {
	pgtest.Long(t)
	w := outbox(t)
	w.exec(`SELECT emit('a', 1), emit('a', 2); UPDATE event_outbox SET payload = '[]' WHERE payload ->> 'n' = '2'`)
	w.exec(`UPDATE event_outbox SET created_at = created_at - interval '1 s' WHERE payload ->> 'n' = '1'`)
	w.exec(`SELECT emit('a', n) FROM generate_series(3, 1200) n`) // more than a page waits behind it
	w.exec(`SELECT emit('b', 0)`)
	w.sends("1 0")
	w.holds(1, "outbox_payload_is_an_object")
	w.retryHeld()
	w.exec(`SELECT emit('b', -1)`)
	w.sends("-1")
	if n := strings.Count(w.log.String(), "some rows can't become items"); n != 1 {
		t.Errorf("the held row was logged %d times", n)
	}

	w.exec(`UPDATE event_outbox SET payload = '{"n": 2}' WHERE payload = '[]'`)
	w.retryHeld()
	w.sends(numbers(2, 1200))
	w.holds(0, "")
}

func TestCorrectedRowKeepsItsPlace(t *testing.T) {
	w := outbox(t)
	w.configure("", `, "payload": "nullif(payload, '{\"n\": 0}')"`)
	w.exec(`SELECT emit('a', 0), emit('a', 2), emit('a', 3)`)
	w.sends("")
	w.exec(`SELECT emit('b', n) FROM generate_series(11, 13) n; UPDATE event_outbox SET payload = '{"n": 1}' WHERE payload ->> 'n' = '0'`)
	w.retryHeld()
	w.sends("1 2 3 11 12 13")
}

func TestManyBadRowsStopNoOther(t *testing.T) {
	pgtest.Long(t)
	w := outbox(t)
	w.configure(`, "order_key": "NULL"`, `, "payload": "nullif(payload, '{\"n\": 0}')"`)
	w.exec(`SELECT emit('a', 0) FROM generate_series(1, 1050)`)
	w.exec(`SELECT emit('a', 1)`)
	w.sends("1")
	w.holds(1050, "payload")

	w.exec(`DELETE FROM event_outbox`)
	w.retryHeld()
	w.sends("")
	w.holds(0, "")
}

func TestRowWhoseOrderKeyFailsIsHeld(t *testing.T) {
	w := outbox(t)
	w.configure(`, "order_key": "10 / (payload ->> 'n')::int"`, "")
	w.exec(`SELECT emit('a', 1), emit('a', 0), emit('a', 2)`)
	w.sends("1 2")
	w.exec(`SELECT emit('a', 3)`)
	w.sends("3")
	w.holds(1, "division by zero")
}

// Whatever keeps a row from being marked also keeps its item out of the outbox. The failed marks erase the order of the
// inserts in the table, and the rows keep it all the same.
func TestRowThatCannotBeMarkedIsHeld(t *testing.T) {
	const function = `CREATE FUNCTION public.f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN `
	const when = ` FOR EACH ROW WHEN (OLD.payload ->> 'n' = '2') EXECUTE FUNCTION public.f()`
	for name, c := range map[string]struct{ obstacle, says string }{
		"refused":    {function + `RAISE 'no'; END $$; CREATE TRIGGER f AFTER UPDATE ON event_outbox` + when, "no"},
		"cancelled":  {function + `RETURN NULL; END $$; CREATE TRIGGER f BEFORE UPDATE ON event_outbox` + when, "still pending"},
		"reverted":   {function + `RETURN OLD; END $$; CREATE TRIGGER f BEFORE UPDATE ON event_outbox` + when, "still pending"},
		"deferred":   {function + `RAISE 'late'; END $$; CREATE CONSTRAINT TRIGGER f AFTER UPDATE ON event_outbox INITIALLY DEFERRED` + when, "late"},
		"off a path": {function + `PERFORM FROM event_outbox; END $$; CREATE TRIGGER f AFTER UPDATE ON event_outbox` + when, "SET search_path = public, pg_temp"},
	} {
		t.Run(name, func(t *testing.T) {
			w := outbox(t)
			w.exec(c.obstacle)
			w.exec(`SELECT emit('a', 1), emit('a', 2), emit('b', 11), emit('a', 3), emit('b', 12), emit('a', 4)`)
			w.sends("1 11 12")
			w.holds(1, c.says)
			w.exec(`DROP FUNCTION public.f CASCADE`)
			w.retryHeld()
			w.sends("2 3 4")
			w.has(`SELECT undone FROM weir.outbox_tables`, "{}")
		})
	}
}

func TestMoveSendsWhatALockedRowBecomes(t *testing.T) {
	w := outbox(t)
	for _, row := range []string{`'a', 7`, `'a', 8`, `'b', 9`, `'c', 10`, `'c', 11`} {
		w.exec(`SELECT emit(` + row + `)`)
	}
	commit := w.open(`UPDATE event_outbox SET payload = '{"n": 12}' WHERE payload ->> 'n' = '7';
		UPDATE event_outbox SET status = 'cancelled' WHERE payload ->> 'n' = '10'`)
	w.sends("9")
	w.holds(0, "") // a short lock is nobody's problem
	w.exec(`UPDATE weir.held_rows SET since = since - interval '2 minutes'`)
	w.holds(2, "locked")
	commit()
	w.retryHeld()
	w.sends("12 8 11")
	w.holds(0, "")
}

// The application changes a row after the page has seen it, and before it is locked.
func TestMoveNeverSendsAnOlderVersion(t *testing.T) {
	w := outbox(t)
	w.exec(`CREATE FUNCTION public.pause() RETURNS boolean LANGUAGE plpgsql SET lock_timeout = 0 AS $$
		BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN true; END $$`)
	w.configure(`, "pending": "status = 'pending' AND public.pause()"`, "")
	w.exec(`SELECT emit('a', 7)`)
	w.exec(`SELECT emit('a', 8)`)
	commit := w.open(`SELECT pg_advisory_xact_lock(1); UPDATE event_outbox SET payload = '{"n": 12}' WHERE payload ->> 'n' = '7'`)
	var moving sync.WaitGroup
	moving.Go(func() { _, _ = w.mover.cut(t.Context()) })
	pgtest.Eventually(t, time.Minute, func() bool {
		return w.text(`SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'`) == "1"
	})
	commit()
	moving.Wait()
	w.retryHeld()
	w.sends("12 8")
}

func TestRowThatIsPendingAgainIsNotSentTwice(t *testing.T) {
	w := outbox(t)
	w.exec(`SELECT emit('a', 1), emit('b', 2)`)
	w.empty()
	w.exec(`UPDATE event_outbox SET status = 'pending', payload = replace(payload::text, '2', '3')::jsonb`)
	w.sends("1 2")
	w.holds(1, "another payload")
	if !strings.Contains(w.log.String(), "had their items already") {
		t.Errorf("the repeat went unreported:\n%s", w.log)
	}
}

func TestOneRelayMovesAtATime(t *testing.T) {
	w := outbox(t)
	w.exec(`SELECT emit('a', 1)`)
	commit := w.open(`SELECT weir.move_searched('events', 1000, NULL, NULL, NULL, 0, 0, false, '{}')`)
	w.exec(`SELECT emit('a', 2)`)
	if _, err := w.mover.cut(t.Context()); !errors.Is(err, ErrBusy) {
		t.Errorf("beside another move: %v", err)
	}
	commit()
	w.sends("1 2")
}

func TestMoveGivesWayToAMigration(t *testing.T) {
	w := outbox(t)
	w.exec(`SELECT emit('a', 1)`)
	commit := w.open(`ALTER TABLE event_outbox ALTER event_type TYPE varchar(100), DROP COLUMN attempts, DROP CONSTRAINT event_outbox_pkey`)
	w.sends("")
	if s := w.status(); w.mover.Failing.Load() || s.Problem != "" {
		t.Errorf("a migration counts as a failure: %+v", s)
	}
	commit()
	w.sends("1") // the table is published, and has no replica identity
	w.exec(`DELETE FROM event_outbox`)
}

// What would fail for any row is the subscription's problem, and holds no row.
func TestBrokenTableFailsTheSubscription(t *testing.T) {
	for change, says := range map[string]string{
		`ALTER TABLE event_outbox DROP COLUMN sent_at`:   "sent_at",
		`ALTER TABLE event_outbox RENAME payload TO was`: "payload",
		`ALTER TABLE event_outbox RENAME TO was`:         "does not exist",
	} {
		w := outbox(t)
		w.exec(`SELECT emit('a', 1);` + change)
		err := w.mover.Drain(t.Context())
		if s := w.status(); err == nil || !strings.Contains(err.Error(), says) || !strings.Contains(s.Problem, says) || s.Held > 0 {
			t.Errorf("after %s: %v, and %+v", change, err, s)
		}
	}
}

func TestItemKnowsWhenItsRowBeganToWait(t *testing.T) {
	w := outbox(t).plain()
	const backdated = `INSERT INTO outbox (tenant, kind, payload, created_at) VALUES ('a', 'paid', '{}', now() - interval '2 hours')`
	w.exec(`UPDATE weir.outbox_tables SET emptied_at = now() - interval '3 hours';` + backdated)
	w.empty()
	w.exec(backdated) // it wasn't there a moment ago
	w.empty()
	w.exec(`ALTER TABLE outbox DROP created_at; SELECT emit('a', 1)`) // no setting names that column
	w.empty()
	w.has(`SELECT array_agg(extract(hour FROM now() - due_at) ORDER BY id) FROM weir.outbox`, "{2,0,0}")
}

func TestRowsBehindAHeldOneHaveWaitedToo(t *testing.T) {
	w := outbox(t).plain()
	w.exec(`SELECT emit('a', n) FROM generate_series(1, 9) n; UPDATE outbox SET payload = '[]' WHERE id = 1`)
	w.sends("")
	w.exec(`UPDATE outbox SET payload = '{}', created_at = now() - interval '1 hour';
		UPDATE weir.held_rows SET since = now() - interval '1 hour', retry_at = now()`)
	w.mover.mover.pageSize = 1
	w.moveOnce()
	w.holds(0, "")
	w.empty()
	w.has(`SELECT count(*) FROM weir.outbox WHERE due_at < now() - interval '1 hour'`, "9")
	w.has(`SELECT count(*) FROM weir.held_rows`, "0")
}

func TestStatusSaysThatRowsWait(t *testing.T) {
	w := outbox(t)
	w.exec(`SELECT emit('a', 1); UPDATE event_outbox SET created_at = now() - interval '3 days'`)
	if s := w.status(); s.Problem != "" || !strings.HasPrefix(s.Pending(), "1 pending row, the oldest 3d") {
		t.Errorf("an old row that has just become pending: %+v, %s", s, s.Pending())
	}
	for _, step := range [][2]string{{"emptied_at", "haven't caught up"}, {"moved_at", "no relay"}} {
		w.exec(`UPDATE weir.outbox_tables SET ` + step[0] + ` = now() - interval '6 minutes'`)
		if s := w.status(); !strings.Contains(s.Problem, step[1]) {
			t.Errorf("want %q, got %+v", step[1], s)
		}
	}
	w.sends("1")
	w.exec(`UPDATE weir.outbox_tables SET emptied_at = now() - interval '6 minutes', moved_at = now() - interval '6 minutes'`)
	w.sends("")
	w.holds(0, "") // a look at an empty table counts too
}

func TestDueTimeInAZone(t *testing.T) {
	w := outbox(t)
	if w.moveOnce().timed {
		t.Error("a plain condition counts as one on the time")
	}
	w.exec(`ALTER TABLE event_outbox ADD send_at timestamp; SELECT emit('a', 1), emit('a', 2);
		UPDATE event_outbox SET send_at = timezone('Asia/Tokyo', now()) + interval '1 hour' * (1.5 - (payload ->> 'n')::int)`)
	w.configure(`, "pending": "status = 'pending' AND send_at <= now()", "time_zone": "Asia/Tokyo"`, "")
	w.sends("2")
	if done := w.moveOnce(); !done.timed || done.quiet {
		t.Errorf("a look at a table with due times: %+v", done)
	}
}

// Partitions have rows at the same places.
func TestMoveFromPartitions(t *testing.T) {
	w := outbox(t)
	w.exec(`
CREATE TABLE public."Parts" (id int, part int, payload text, PRIMARY KEY (id, part)) PARTITION BY LIST (part);
CREATE TABLE public.part_1 PARTITION OF public."Parts" FOR VALUES IN (1);
CREATE TABLE public.part_2 PARTITION OF public."Parts" FOR VALUES IN (2);
INSERT INTO public."Parts" VALUES (2, 1, '{"n": 2}'), (1, 2, '{"n": 1}'), (3, 1, '{"n": 3}'), (4, 2, '{"n": 4}')`)
	w.configure(`, "table": "public.\"Parts\"", "pending": "id < 4", "order_by": "id", "order_key": "NULL", "set": null,
		"unmatched": "skip"`, `, "where": "id <> 3"`)
	w.sends("1 2")
	w.has(`SELECT array_agg(id) FROM public."Parts"`, "{4}")
	w.has(`SELECT array_agg(tablename) FROM pg_publication_tables WHERE pubname = 'weir_inserts'`, "{Parts}")
	if s := w.status(); s.Skipped != 1 {
		t.Errorf("got %+v", s)
	}
}

func TestMoveThroughAPooler(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	w := withOutbox(t, db.URL())
	w.relay = pgtest.Open(t, pgtest.Pooler(t, db.URL(), "transaction"), machine.SessionParameters())
	w.mover = NewMover(w.relay, "events", Config{}, slog.New(slog.DiscardHandler), nil)
	for n := range 2 {
		w.exec(`SELECT emit('a', ` + strconv.Itoa(n) + `)`)
		w.sends(strconv.Itoa(n))
	}
	w.holds(0, "")
}

func TestMoverLooksOnlyWhenRowsMayBePending(t *testing.T) {
	for name, c := range map[string]struct {
		found                Result
		idle, afterAPosition int64
	}{
		"plain":    {Result{quiet: true}, 10, 1},
		"due time": {Result{timed: true}, 600, 30},
	} {
		synctest.Test(t, func(t *testing.T) {
			var looks atomic.Int64
			var position atomic.Uint64
			position.Store(1)
			f := NewMover(nil, "events", Config{Interval: time.Second}, slog.New(slog.DiscardHandler), nil)
			f.cut = func(context.Context) (Result, error) { looks.Add(1); return c.found, nil }
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { f.Run(ctx, position.Load) })
			defer running.Wait()
			defer stop()
			during := func(d time.Duration) int64 { <-time.After(d); synctest.Wait(); return looks.Swap(0) }

			during(time.Minute)
			if n := during(10 * time.Minute); n != c.idle {
				t.Errorf("%s: %d looks in ten minutes while the log stands still", name, n)
			}
			position.Store(2)
			if n := during(30 * time.Second); n != c.afterAPosition {
				t.Errorf("%s: %d looks in half a minute after the log has moved", name, n)
			}
		})
	}
}

func TestUnorderedKeyOfAMarkedSubscription(t *testing.T) {
	w := subscribed(t)
	for columns, want := range map[string]string{
		`md5(id::text)::uuid AS key, account AS order_key`: "uuid",
		`md5(id::text)::uuid AS key`:                       "",
		`id AS key, account AS order_key`:                  "",
	} {
		w.exec(mapping(columns + `, '{}'::jsonb AS payload FROM public.orders`))
		if got, err := UnorderedKey(t.Context(), w.relay, "orders"); got != want || err != nil {
			t.Errorf("with %s: got %q, %v", columns, got, err)
		}
	}
}
