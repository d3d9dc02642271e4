package subscription

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// These tests defend one rule: a row leaves in silence only as a new item, or if the settings let it go.

// plainSettings replace the usual ones for the manual's table for high volume.
const plainSettings = `, "table": "public.outbox", "pending": "true", "order_by": "id", "order_key": "tenant", "set": null`

// plain switches to that table, and has emit write to it.
func (w outboxWorld) plain() outboxWorld {
	w.exec(w.documentedIn("docs/relay/own-outbox.md", "A table for high volume")[0] + `
CREATE OR REPLACE FUNCTION public.emit(aggregate text, n int) RETURNS void LANGUAGE sql AS $$
    INSERT INTO public.outbox (tenant, kind, payload) VALUES (aggregate, 'paid', jsonb_build_object('n', n))
$$`)
	w.configure(plainSettings, "")
	return w
}

func TestRowThatMeetsNoWhere(t *testing.T) {
	const typo = `, "where": "kind = 'payed'"`
	w := outbox(t).plain()
	w.configure(plainSettings, typo)
	w.exec(`SELECT emit('a', 1), emit('a', 2), emit('b', 3)`)
	w.sends("")
	w.holds(2, "meets no item's where")
	w.configure(plainSettings, "")
	w.sends("1 2 3")

	w.configure(plainSettings+`, "unmatched": "skip"`, typo)
	w.exec(`SELECT emit('a', 4)`)
	w.sends("")
	if s := w.status(); s.Waiting != 0 || s.Held != 0 || s.Skipped != 1 {
		t.Errorf("after skipping a row: %+v", s)
	}
}

// The upgrade renews the functions of an entry that exists.
func TestUpgradeHoldsRowsThatMeetNoWhere(t *testing.T) {
	pgtest.Long(t)
	url := pgtest.AtVersion(t, 118).URL()
	w := withOutbox(t, url).plain()
	w.configure(plainSettings, `, "where": "kind = 'payed'"`)
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	w.exec(`SELECT emit('a', 1)`)
	w.sends("")
	w.holds(1, "meets no item's where")
}

func TestRestartedSequenceLosesNoRow(t *testing.T) {
	for name, c := range map[string]struct{ settings, atOnce, held, later string }{
		"deleted": {plainSettings, "", "2", "@2:1 @2:2 @2:3"},
		"marked":  {plainSettings + `, "pending": "kind <> 'sent'", "set": "kind = 'sent'"`, "1#2? 2#2? 3", "0", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := outbox(t).plain()
			w.configure(c.settings, "")
			w.exec(`SELECT emit('a', 1), emit('b', 2)`)
			w.empty()
			w.adds(`TRUNCATE outbox RESTART IDENTITY; SELECT emit('a', 1), emit('b', 3), emit('a', 4)`, c.atOnce) // equal, different, new
			w.has(`SELECT count(*) FROM weir.held_rows WHERE error LIKE '%restart%subscriptions.events.key_version: 2%'`, c.held)
			w.has(`SELECT count(*) FROM weir.held_rows WHERE error LIKE '%set key %'`, "0")
			w.configure(c.settings+secondVersion, "")
			w.adds(`SELECT`, c.later)
			w.sends("1 2 1 3 4")
			w.holds(0, "")
		})
	}
}

func TestRepeatGoesUnderAChosenKey(t *testing.T) {
	for entry, item := range map[string]string{`, "key": "payload"`: "", "": `, "subject_ref": "payload"`} {
		w := outbox(t).plain()
		w.configure(plainSettings+entry, item)
		w.exec(`SELECT emit('a', 1), emit('a', 1), emit('a', 2)`)
		w.sends("1 2")
		w.has(`SELECT count(*) FROM outbox`, "0")
	}
}

func TestTwoEntriesOnOneTable(t *testing.T) {
	const unsent = `, "pending": "a IS NULL", "set": "a = true"`
	for name, c := range map[string]struct{ events, hooks, items, held string }{
		"both delete":          {"", `, "pending": "id > 1"`, "{events1}", "2"},
		"the same mark":        {unsent, unsent, "{}", "4"},
		"a partition":          {"", `, "table": "public.t2"`, "{events1}", "2"},
		"other rows":           {`, "pending": "id = 1"`, `, "pending": "id = 2"`, "{events1,hooks2}", "0"},
		"due later":            {"", `, "pending": "id = 2 AND due <= now()"`, "{events1}", "1"},
		"due on a later day":   {"", `, "pending": "due::date <= CURRENT_DATE - 1"`, "{}", "2"},
		"early or late":        {`, "pending": "due > pg_catalog.now()"`, `, "pending": "due <= current_timestamp(3)"`, "{events1,events2}", "0"},
		"two marks, one later": {unsent, `, "pending": "b IS NULL AND due <= now()", "set": "b = true"`, "{events1,events2}", "0"},
		"two marks":            {unsent, `, "pending": "b IS NULL", "set": "b = true"`, "{events1,events2,hooks1,hooks2}", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			w := outbox(t)
			w.exec(`CREATE TABLE t (id int PRIMARY KEY, tenant text, payload jsonb DEFAULT '{}', a bool, b bool) PARTITION BY LIST (id);
				CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1);
				CREATE TABLE t2 PARTITION OF t FOR VALUES IN (2);
				ALTER TABLE t ADD due timestamptz DEFAULT now() + '1 hour';
				INSERT INTO t VALUES (1), (2)`)
			entry := func(lane, more string) string {
				return `"` + lane + `": {` + eventsSettings + plainSettings + `, "table": "public.t"` + more +
					`, "items": [{` + eventsItem + `, "lane": "` + lane + `"}]}`
			}
			w.exec(`SELECT weir.configure_outbox_tables(jsonb_strip_nulls($${` + entry("events", c.events) + `,` + entry("hooks", c.hooks) + `}$$), true)`)
			w.empty()
			w.mover = NewMover(w.relay, "hooks", Config{}, w.mover.log, nil)
			w.empty()
			w.has(`SELECT ARRAY(SELECT exporter || right(subject_ref, 1) FROM weir.outbox ORDER BY id)`, c.items)
			w.has(`SELECT count(*) FROM weir.held_rows WHERE error LIKE '%also pending%items: {%'`, c.held)
		})
	}
}

// Each row takes at least 50 ms, so more than five can't fit into a quarter of a second, however fast the machine is.
func TestMoveOfExpensiveRowsEndsInTime(t *testing.T) {
	for name, c := range map[string]struct{ trigger, entry, item string }{
		"payload":              {item: `, "payload": "public.slow(payload)"`},
		"usual move":           {entry: plainSettings, item: `, "payload": "public.slow(payload)"`},
		"usual move's trigger": {entry: plainSettings, trigger: `CREATE TRIGGER f AFTER DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION public.f()`},
		"mark":                 {entry: `, "set": "status = 'sent', payload = public.slow(payload)"`},
		"trigger":              {trigger: `CREATE TRIGGER f AFTER UPDATE ON event_outbox FOR EACH ROW EXECUTE FUNCTION public.f()`},
	} {
		t.Run(name, func(t *testing.T) {
			w := outbox(t)
			if c.entry == plainSettings {
				w.plain()
			}
			w.exec(`CREATE FUNCTION public.slow(p jsonb) RETURNS jsonb LANGUAGE sql AS 'SELECT p FROM pg_sleep(0.05)';
				CREATE FUNCTION public.f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.05); RETURN NULL; END';
				SELECT emit('a', n) FROM generate_series(1, 7) n;` + c.trigger)
			w.configure(c.entry, c.item)
			if done := w.moveOnce(); done.Items < 1 || done.Items > 5 || !done.More {
				t.Errorf("the first move: %+v", done)
			}
			w.sends(numbers(1, 7))
		})
	}
}

func TestSlowRowsAfterCheapOnesEndAMove(t *testing.T) {
	w := outbox(t)
	w.exec(`CREATE SEQUENCE slow_marks;
		CREATE FUNCTION public.f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN PERFORM nextval('public.slow_marks'), pg_sleep(0.05); RETURN NULL; END$$;
		CREATE TRIGGER f AFTER UPDATE ON event_outbox FOR EACH ROW WHEN (old.payload -> 'n' > '22') EXECUTE FUNCTION public.f();
		SELECT emit('a', n) FROM generate_series(1, 32) n`)
	for more := true; more; {
		w.exec(`SELECT setval('slow_marks', 1, false)`)
		more = w.moveOnce().More
		w.has(`SELECT greatest(last_value, 5) FROM slow_marks`, "5")
	}
	w.sends(numbers(1, 32))
}

func TestCascadeAddedLaterLosesNoRow(t *testing.T) {
	w := outbox(t).plain()
	w.exec(`ALTER TABLE outbox ADD parent bigint DEFAULT 1 REFERENCES outbox ON DELETE CASCADE;
		SELECT emit('a', 1), emit('b', 2), emit('c', 3)`)
	w.sends("2 3")
	w.holds(1, "also deletes other rows")
	w.retryHeld()
	w.sends("1")
}

func TestTwoEntriesOnOneLaneAreNamed(t *testing.T) {
	w := outbox(t).plain()
	entry := func(name string) string {
		return `"` + name + `": {` + eventsSettings + plainSettings + `, "pending": "` + name + ` IS NULL", "set": "` + name +
			` = true", "items": [{` + eventsItem + `}]}`
	}
	w.exec(`ALTER TABLE outbox ADD events bool, ADD twin bool;
		SELECT weir.configure_outbox_tables($${` + entry("events") + `,` + entry("twin") + `}$$, true);
		SELECT emit('a', 1); SELECT weir.move_searched('twin', 1000, NULL, NULL, NULL, 0, 0, false, '{}')`)
	w.empty()
	w.has(`SELECT count(*) FROM weir.held_rows WHERE error LIKE '%subscriptions.twin sends this table to the same lane%'`, "1")
}

func TestCopyMovesNothing(t *testing.T) {
	w := outbox(t).plain()
	w.exec(`UPDATE weir.home SET history = history || '0', seen_at = now(); SELECT emit('a', 1)`)
	w.sends("")
	w.has(`SELECT outcome FROM weir.move_searched('events', 1000, NULL, NULL, NULL, 0, 0, false, '{}')`, "copy")
	w.has(`SELECT count(*) FROM outbox`, "1")
}

// A kept plan must not keep the time at which it was made.
func TestNowAsAText(t *testing.T) {
	w := outbox(t).plain()
	w.configure(plainSettings+`, "pending": "created_at <= 'now'"`, "")
	for _, n := range []string{"1", "2"} {
		w.exec(`SELECT emit('a', ` + n + `)`)
		w.sends(n)
	}
}
