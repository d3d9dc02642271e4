package migrations_test

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

var levels = []string{"READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"}

const (
	acceptAll = `
UPDATE weir.deliveries
   SET state = 'leased', from_state = state, lease_owner = 'w', lease_expires_at = now(), lease_token = 1
 WHERE state = 'pending';
UPDATE weir.deliveries
   SET state = 'accepted', from_state = state, lease_owner = NULL, lease_expires_at = NULL, accepted_at = now()
 WHERE state = 'leased'`

	removeAll = `WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`
)

// snapshot is a session whose transaction has taken its snapshot.
func snapshot(t *testing.T, db *pgtest.DB, level string) *pgx.Conn {
	t.Helper()
	conn := session(t, db, level)
	if _, err := conn.Exec(t.Context(), `SELECT 1`); err != nil {
		t.Fatal(err)
	}
	return conn
}

// commit runs statements, ends the session's transaction, and returns the SQLSTATE of a failure.
func commit(t *testing.T, conn *pgx.Conn, statements string) string {
	t.Helper()
	defer conn.Close(t.Context())
	_, err := conn.Exec(t.Context(), statements+`; COMMIT`)
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code
	}
	if err != nil {
		t.Fatal(err)
	}
	return ""
}

// SERIALIZABLE has its own way of staging an item. It must end as the others do.
func TestEveryLevelStagesAlike(t *testing.T) {
	pgtest.LongCore(t)
	const outcome = `
SELECT string_agg(concat_ws(' ', subject_ref, i.state, quarantine_reason, last_error, d.order_key, d.source,
                            to_jsonb(a) - 'id' - 'since', a.since = inserted_at), E'\n' ORDER BY id)
  FROM (SELECT id, subject_ref, state, quarantine_reason, last_error, inserted_at FROM weir.items) i
  JOIN (SELECT id, order_key, source FROM weir.deliveries) d USING (id)
  LEFT JOIN weir.attention a USING (id)`
	const fit = `payload = jsonb_build_object('customer', 'c', 'meter', 'm', 'value', 1, 'timestamp', now())`
	var first string
	for _, level := range levels {
		db := pgtest.Migrated(t)
		db.Exec(t, `INSERT INTO weir.holds (tenant_key, exporter, actor, reason) VALUES ('held', '', 'a', 'dispute')`)
		db.Exec(t, outbox("subject_ref = 'sent'", fit)+";"+acceptAll+";"+outbox("subject_ref = 'open'", fit))
		for _, tt := range [][2]string{
			{outbox("subject_ref = 'plain é'", "order_key = 'k'", fit), ""},
			{outbox("subject_ref = 'unfit'", "source = 's'"), ""},
			{outbox("subject_ref = 'waits'", "quarantine_reason = 'unknown_customer'"), ""},
			{outbox("subject_ref = 'held'", "tenant_key = 'held'", fit), ""},
			{outbox("subject_ref = 'restored'", "inserted_at = now() - interval '2 days'", fit), ""},
			{outbox("subject_ref = 'sent'"), "WE001"},
			{outbox("subject_ref = 'open'"), "WE001"},
			{outbox("subject_ref = 'space '"), "23514"},
			{`SELECT weir.enqueue('t', 'refused', 'test', '1', '{}')`, "23514"},
		} {
			if code := commit(t, session(t, db, level), tt[0]); code != tt[1] {
				t.Errorf("%s: want %q, got %q:\n%s", level, tt[1], code, tt[0])
			}
		}
		if n := one[int](t, db, `SELECT count(*) FROM weir.attention`); n != 3 {
			t.Errorf("%s: %d items wait for a person, want 3", level, n)
		}
		if got := one[string](t, db, outcome); first == "" {
			first = got
		} else if got != first {
			t.Errorf("%s: want\n%s\ngot\n%s", level, first, got)
		}
	}
}

// What happens to an item after a producer's snapshot never has the producer bill it again.
func TestTwinBehindTheSnapshot(t *testing.T) {
	for _, level := range levels[1:] {
		for name, tt := range map[string]struct{ before, after string }{
			"sent":              {usage("a", "1"), acceptAll},
			"enqueued and sent": {`SELECT`, usage("a", "1") + ";" + acceptAll},
			"removed":           {usage("a", "1") + ";" + acceptAll, removeAll},
		} {
			db := pgtest.Migrated(t)
			db.Exec(t, tt.before)
			conn := snapshot(t, db, level)
			db.Exec(t, tt.after)
			if code := commit(t, conn, usage("a", "2")); code != "40001" && code != "WE001" && barred(t, db) != "removed" {
				t.Errorf("%s, %s: want the producer to be told, or the item to be stopped, got %q", level, name, code)
			}
		}
	}
}

// barred claims all due items, and returns why each must not be sent.
func barred(t *testing.T, db *pgtest.DB) string {
	t.Helper()
	items, err := machine.NewStore(db.Pool(), machine.DefaultPolicy()).Sweep(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, 0, 100)
	succeeds(t, err)
	var reasons []string
	for _, it := range items {
		reasons = append(reasons, cmp.Or(it.Barred, "none"))
	}
	return strings.Join(reasons, " ")
}

// A producer repeats an item that retention has just removed. The repeat is never sent.
func TestRepeatOfARemovedItem(t *testing.T) {
	for level, want := range map[string]string{
		"READ COMMITTED":  "removed",
		"REPEATABLE READ": "", // its snapshot has the item, so the repeat changes nothing
		"SERIALIZABLE":    "removed",
	} {
		db := pgtest.Migrated(t)
		db.Exec(t, usage("a", "1")+";"+acceptAll)
		conn := snapshot(t, db, level)
		db.Exec(t, removeAll)
		if code, got := commit(t, conn, usage("a", "1")), barred(t, db); code != "" || got != want {
			t.Errorf("%s: got %q and the error %q, want %q", level, got, code, want)
		}
		if !one[bool](t, db, `SELECT (SELECT count(*) FROM weir.outbox) = (SELECT count(*) FROM weir.deliveries)`) {
			t.Errorf("%s: an item lacks its delivery", level)
		}
	}
}

// A relay sends an item during the transaction that repeats it. That must not fail the transaction.
func TestRepeatBesideARelay(t *testing.T) {
	for _, level := range levels {
		db := pgtest.Migrated(t)
		db.Exec(t, usage("a", "1"))
		conn := snapshot(t, db, level)
		db.Exec(t, acceptAll)
		if code := commit(t, conn, usage("b", "1")+";"+usage("a", "1")); code != "" || pending(t, db) != "b=1" {
			t.Errorf("%s: got the error %q, and %q is pending", level, code, pending(t, db))
		}
	}
}

// The hash of an identity only says where to look: an item is staged if another has its hash, and its twin is refused.
func TestHashesDontDecide(t *testing.T) {
	const rehash = `
ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
UPDATE weir.deliveries SET identity_hash = %s;
ALTER TABLE weir.deliveries ENABLE TRIGGER transition`
	const ofB = `hashtextextended(encode(weir.identity('t', 'usage', 'b', 'stripe', '', 'test', '1'), 'hex'), 0)`
	for _, level := range levels {
		db := pgtest.Migrated(t)
		db.Exec(t, usage("a", "1")+";"+acceptAll+";"+fmt.Sprintf(rehash, ofB))
		if code := commit(t, session(t, db, level), usage("b", "1")); code != "" {
			t.Errorf("%s: an item with the hash of another: got %q", level, code)
		}
		if code := commit(t, session(t, db, level), usage("b", "2")); code != "WE001" || pending(t, db) != "b=1" {
			t.Errorf("%s: its twin: got %q and %s", level, code, pending(t, db))
		}
	}
}

// Two items at rest may have one identity. The upgrade keeps both.
func TestUpgradeWithTwins(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.AtVersion(t, 62)
	db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER vet`)
	conn := snapshot(t, db, "REPEATABLE READ")
	db.Exec(t, usage("a", "1")+";"+acceptAll)
	if code := commit(t, conn, usage("a", "2")); code != "" {
		t.Fatal(code)
	}
	db.Exec(t, acceptAll)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	if n := one[int](t, db, `SELECT count(DISTINCT identity_hash) FROM weir.deliveries WHERE state = 'accepted'`); n != 2 {
		t.Errorf("want both items, got %d", n)
	}
	if n := one[int](t, db, `SELECT count(*) FROM weir.by_identity((SELECT identity FROM weir.outbox LIMIT 1))`); n != 2 {
		t.Errorf("want both items under their identity, got %d", n)
	}
}

// The items of release 0.1.0 have no hash. The upgrade gives them one, over several steps, and changes nothing else.
func TestUpgradeHashesOldItems(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.AtVersion(t, 130)
	db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER vet`)
	db.Exec(t, usage("a", "1")+`;
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) SELECT 't', n, 'test', '{}' FROM generate_series(1, 10010) n`)
	db.Exec(t, `
		ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
		UPDATE weir.deliveries SET identity_hash = NULL, state = 'rejected', from_state = 'leased', last_error = 'no' WHERE id % 1000 = 1;
		ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
	const items = `SELECT md5(string_agg(concat(id, state, from_state, last_error), '' ORDER BY id)) FROM weir.items`
	before := one[string](t, db, items)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	if one[string](t, db, items) != before {
		t.Error("the upgrade has changed items")
	}
	if n := one[int](t, db, `SELECT count(*) FROM weir.outbox o, weir.by_identity(o.identity)`); n != 10011 {
		t.Errorf("%d items are found by their identity, want 10011", n)
	}
	if inherited, err := machine.Inherited(t.Context(), db.Pool()); err != nil || !inherited {
		t.Errorf("want the oldest item to count as inherited, got %v, %v", inherited, err)
	}
	for _, level := range levels {
		if code := commit(t, session(t, db, level), usage("a", "2")); code != "WE001" {
			t.Errorf("%s: the twin of an item that had no hash: got %q", level, code)
		}
	}
	if pg := refusal(t, db, `UPDATE weir.deliveries SET identity_hash = 1 WHERE id = 1`); pg == nil || pg.Code != "23001" {
		t.Errorf("after the upgrade, setting a hash: want it refused, got %v", pg)
	}
}

// A SERIALIZABLE producer doesn't read the highest id, and still gets past a sequence that stands behind.
func TestSequenceBehindWhenSerializable(t *testing.T) {
	for name, setUp := range map[string]string{
		"unused":                 `SELECT setval('weir.outbox_id_seq', 1, false)`,
		"behind sent items":      acceptAll + `; SELECT setval('weir.outbox_id_seq', 1)`,
		"among the unsent items": `SELECT setval('weir.outbox_id_seq', 50)`,
	} {
		db := pgtest.Migrated(t)
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
			SELECT 't', 'old' || i, 'test', '1', '{}' FROM generate_series(1, 100) i`)
		db.Exec(t, setUp)
		code := commit(t, session(t, db, "SERIALIZABLE"), usage("new", "1"))
		if code != "" || !one[bool](t, db, `SELECT EXISTS (SELECT FROM weir.items WHERE subject_ref = 'new' AND id > 100)`) {
			t.Errorf("%s: want the item behind all others, got the error %q", name, code)
		}
	}
}

// A row that came past the trigger is held if its identity has a delivery.
func TestMendHoldsATwin(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, usage("a", "1")+";"+acceptAll)
	db.Exec(t, `SET LOCAL session_replication_role = replica;`+usage("a", "2")+";"+usage("b", "1"))
	db.Exec(t, `SELECT weir.mend(ARRAY(SELECT id FROM weir.outbox))`)
	got := one[string](t, db, `SELECT string_agg(concat_ws(':', state, quarantine_reason), ' ' ORDER BY id) FROM weir.items`)
	if got != "accepted quarantined:unstaged pending" {
		t.Errorf("got %s", got)
	}
}
