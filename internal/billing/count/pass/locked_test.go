package pass

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Somebody has written a window's item and left the transaction open: that window waits, and all others are billed.
func TestLockedItemHoldsOneWindow(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, api+`; UPDATE weir.cursors SET database_name = ''`)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context()) //nolint:errcheck // it only locks
	if _, err := tx.Exec(t.Context(), `SET LOCAL application_name = 'lunch'; INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
		VALUES ('t3', 'window', 'usage/api/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1', 'test', '1', '{}')`); err != nil {
		t.Fatal(err)
	}
	var usage []string
	for i := range 9 {
		usage = append(usage, fmt.Sprintf("t%d api 1 2026-03-10T12:10:00Z", i))
	}
	c := cutter(t, db.URL())
	insert(t, db, strings.Join(usage, "\n"))
	cutAll(t, c)
	if got := text(t, db.Pool(), `SELECT count(*) FILTER (WHERE revision = 1) || ' ' || string_agg(tenant_key || ' ' || held, ', ') FROM weir.windows`); !strings.HasPrefix(got, "8 t3 item_locked by process ") || !strings.Contains(got, "application lunch") {
		t.Errorf("want 8 windows emitted, and that of t3 held for who has locked its item, got %s", got)
	}
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE held IS NOT NULL`)
	cutAll(t, c)
	if got := text(t, db.Pool(), `SELECT count(*) FILTER (WHERE revision = 1) || ' ' || count(held) FROM weir.windows`); got != "9 0" {
		t.Errorf("want all 9 emitted, got %s", got)
	}
}

// Somebody has locked a window, such as by SELECT … FOR UPDATE in a console: its usage waits, and all other usage is
// counted and billed.
func TestLockedWindowWaitsAlone(t *testing.T) {
	pgtest.Long(t)
	for _, aggregate := range []string{"sum", "count", "last", "max", "unique"} {
		t.Run(aggregate, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, every) VALUES ('api', $1, 'test', '0', '1 minute')`, aggregate)
			c := cutter(t, db.URL())
			const early, late = "t1 api 2 2026-03-10T12:10:00Z {} ada\nt2 api 2 2026-03-10T12:10:00Z {} ada", "t1 api 3 2026-03-10T12:20:00Z {} bob\nt2 api 3 2026-03-10T12:20:00Z {} bob"
			insert(t, db, early)
			cutAll(t, c)
			tx, err := db.Pool().Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback(t.Context()) //nolint:errcheck // it only locks
			if _, err := tx.Exec(t.Context(), `SET LOCAL application_name = 'lunch'; SELECT FROM weir.windows WHERE tenant_key = 't1' FOR UPDATE`); err != nil {
				t.Fatal(err)
			}
			insert(t, db, late)
			db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE tenant_key = 't2'`)
			if _, err := c.Cut(t.Context()); !errors.Is(err, store.ErrBusy) {
				t.Errorf("want it to find out that windows are locked, got %v", err)
			}
			done, err := c.Cut(t.Context())
			if err != nil || done.Rows != 2 || !strings.Contains(done.Locked, "application lunch") || done.More {
				t.Errorf("want 2 rows counted, and who has locked a window, got %+v, %v", done, err)
			}
			const state = `SELECT string_agg(tenant_key || ' ' || rows || ' ' || total || ' ' || revision, ', ' ORDER BY tenant_key) FROM weir.windows`
			both := map[string]string{"sum": "5", "count": "2", "last": "3", "max": "3", "unique": "2"}[aggregate]
			one := map[string]string{"sum": "2", "count": "1", "last": "2", "max": "2", "unique": "1"}[aggregate]
			if got, want := text(t, db.Pool(), state), "t1 1 "+one+" 1, t2 2 "+both+" 2"; got != want {
				t.Errorf("while t1 is locked: want %s, got %s", want, got)
			}
			p, err := report.ReadProgress(t.Context(), relaytest.Pool(t, db))
			if err != nil || len(p.Waiting) == 0 || p.Waiting[len(p.Waiting)-1].Held != "window_locked" {
				t.Errorf("want a locked window named, got %+v, %v", p.Waiting, err)
			}
			if err := tx.Rollback(t.Context()); err != nil {
				t.Fatal(err)
			}
			cutAll(t, c)
			db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
			cutAll(t, c)
			if got, want := text(t, db.Pool(), state), "t1 2 "+both+" 2, t2 2 "+both+" 2"; got != want {
				t.Errorf("afterwards: want %s, got %s", want, got)
			}
			if audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db)); err != nil || len(audits) != 1 || audits[0].Drift() {
				t.Errorf("audit: %+v, %v", audits, err)
			}
		})
	}
}

// A flush that meets a locked row waits alone, and is fulfilled afterwards.
func TestLockedFlushWaitsAlone(t *testing.T) {
	pgtest.LongCore(t)
	for _, table := range []string{"windows", "flushes"} {
		t.Run(table, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'test', '1 day')`)
			c := cutter(t, db.URL())
			insert(t, db, "t1 api 1 2026-03-10T12:10:00Z\n t2 api 2 2026-03-10T12:10:00Z")
			cutAll(t, c)
			db.Exec(t, `INSERT INTO weir.flushes (tenant_key, done_at, held) VALUES ('t1', NULL, NULL), ('t2', NULL, NULL), ('t1', '2001-01-01', 0)`)
			release := hold(t, db, `SELECT FROM weir.`+table+` WHERE tenant_key = 't1' FOR UPDATE`)
			for _, want := range []string{"t2 2", "t1 1, t2 2"} {
				cutAll(t, c)
				if got := text(t, db.Pool(), `SELECT string_agg(concat_ws(' ', tenant_key, payload ->> 'value'), ', ' ORDER BY tenant_key)
					FROM weir.flushes LEFT JOIN weir.outbox USING (tenant_key) WHERE done_at > '2002-01-01'`); got != want {
					t.Errorf("want %s flushed, got %s", want, got)
				}
				release()
			}
		})
	}
}

// Two periods become one while their windows are locked: the tenant pays for one maximum all the same.
func TestEdgeChangesUnderALock(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'max', 'test')`)
	db.Exec(t, `INSERT INTO weir.edges VALUES ('t', '2026-03-01Z'), ('t', '2026-03-15Z')`)
	c := cutter(t, db.URL())
	emitted(t, db, c, "t m 3 2026-03-10T00:00:00Z\n t m 5 2026-03-20T00:00:00Z")
	release := hold(t, db, `SELECT FROM weir.windows FOR UPDATE`)
	db.Exec(t, `DELETE FROM weir.edges WHERE at = '2026-03-15Z'`)
	cutAll(t, c)
	release()
	emitted(t, db, c, "")
	if got := text(t, db.Pool(), `SELECT sum((payload ->> 'value')::int) || ' ' || (SELECT count(*) FROM weir.flushes WHERE done_at IS NULL) FROM weir.outbox`); got != "5 0" {
		t.Errorf("want 5 billed and 0 requests left, got %s", got)
	}
}

// cutPast cuts all, though the first cut may run into a lock.
func cutPast(t *testing.T, c *Cutter) {
	t.Helper()
	if _, err := c.Cut(t.Context()); err != nil && !errors.Is(err, store.ErrBusy) {
		t.Fatal(err)
	}
	cutAll(t, c)
}

// Only the usage in a locked stray waits: not later usage, and not that of others once the meter is configured.
func TestLockedStrayWaitsAlone(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	c := cutter(t, db.URL())
	use := func() {
		insert(t, db, "t1 api 1 2026-03-10T12:10:00Z\n t2 api 1 2026-03-10T12:10:00Z")
		cutPast(t, c)
	}
	use()
	first := hold(t, db, `DELETE FROM weir.strays WHERE tenant_key = 't1'`)
	use()
	second := hold(t, db, `SELECT FROM weir.strays WHERE tenant_key = 't1' FOR UPDATE SKIP LOCKED`)
	use()
	use()
	db.Exec(t, api)
	for _, want := range []string{"t1 2, t2 4", "t1 4, t2 4"} {
		cutAll(t, c)
		if got := text(t, db.Pool(), billedSQL); got != want {
			t.Errorf("want %s, got %s", want, got)
		}
		first()
		second()
		c.locks = time.Time{} // a minute has passed
	}
}

// However long a window stays locked, new meters get their strays, and the window's own usage stays in one row.
func TestStraysArePlacedBesideALockedWindow(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	const usage = "t1 api 1 2026-03-10T12:10:00Z\n t2 new 1 2026-03-10T12:10:00Z"
	insert(t, db, usage)
	cutAll(t, c)
	hold(t, db, `SELECT FROM weir.windows FOR UPDATE`)
	insert(t, db, usage)
	cutPast(t, c)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('new', 'sum', 'test', '0')`)
	c.locks = time.Time{} // a minute has passed
	insert(t, db, usage)
	cutPast(t, c)
	billed, strays := text(t, db.Pool(), billedSQL), text(t, db.Pool(), `SELECT string_agg(tenant_key || dimensions || value, ', ') FROM weir.strays`)
	if billed != "t1 1, t2 3" || strays != "t1{}2" {
		t.Errorf("billed %s, with the strays %s", billed, strays)
	}
}

func TestLockedKeyHoldsNothing(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'unique', 'test')`)
	c := cutter(t, db.URL())
	emitted(t, db, c, "t m 1 2026-03-10T12:10:00Z {} ada")
	hold(t, db, `DELETE FROM weir.seen`)
	insert(t, db, "t m 1 2026-03-10T12:10:00Z {} ada\n t m 1 2026-03-10T12:10:00Z {} bob")
	cutPast(t, c)
	emitted(t, db, c, "")
	if got := text(t, db.Pool(), billedSQL); got != "t 2" {
		t.Errorf("want two keys billed, got %s", got)
	}
}

// docs/billing/periods.md advises to reload customers and edges by DELETE: meanwhile usage is billed by those from before.
func TestReloadByDeleteHoldsNothing(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'cus_1'); INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:30Z')`)
	hold(t, db, `DELETE FROM weir.customers; DELETE FROM weir.edges`)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z\n t api 2 2026-03-10T12:40:00Z")
	if _, err := cutter(t, db.URL()).Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := text(t, db.Pool(), `SELECT string_agg(concat_ws(' ', payload ->> 'customer', payload ->> 'value'), ', ' ORDER BY subject_ref) FROM weir.outbox`)
	if got != "cus_1 1, cus_1 2" {
		t.Errorf("got %s", got)
	}
}

// Whoever is told to end a transaction is told the right one, and not an older one whose locks do no harm.
func TestBlame(t *testing.T) {
	for name, lock := range map[string]string{
		"an attached table": `ALTER TABLE public.requests ADD y int`,
		"an index":          `REINDEX TABLE public.requests`,
		"a partition":       `LOCK weir.usage_default`,
		"the cursors":       `LOCK weir.cursors`,
		"a row":             `LOCK weir.outbox; SELECT FROM weir.cursors FOR UPDATE`,
		"in the queue":      `TRUNCATE weir.customers`,
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `CREATE TABLE public.requests (id int PRIMARY KEY); CREATE VIEW weir.source_api AS TABLE public.requests`)
			hold(t, db, `LOCK weir.customers IN EXCLUSIVE MODE`)
			conn, err := pgx.Connect(t.Context(), db.URL())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close(t.Context())
			conn.PgConn().Exec(t.Context(), `BEGIN; SET LOCAL application_name = 'lunch'; `+lock) // it doesn't wait for the result
			c := cutter(t, db.URL())
			pgtest.Eventually(t, time.Minute, func() bool {
				return strings.Contains(store.Blame(t.Context(), c.DB, &pgconn.PgError{Code: "55P03"}, store.CutTables...).Error(), "application lunch")
			})
		})
	}
}

// A flush that has been waiting for long has its tenant's usage emitted once a minute, and not by every cut.
func TestWaitingFlushMakesFewItems(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'test', '1 day')`)
	db.Exec(t, `INSERT INTO weir.flushes (tenant_key, asked_at) VALUES ('t', now() - interval '1 hour')`)
	release := hold(t, db, `SELECT FROM weir.flushes FOR UPDATE`)
	c := cutter(t, db.URL())
	for range 4 {
		insert(t, db, "t api 1 2026-03-10T12:10:00Z")
		cutAll(t, c)
	}
	release()
	for _, want := range []string{"1 waits", "1 3 done"} {
		cutAll(t, c)
		if got := text(t, db.Pool(), `SELECT (SELECT string_agg(payload ->> 'value', ' ' ORDER BY id) FROM weir.outbox)
			|| CASE WHEN done_at IS NULL THEN ' waits' ELSE ' done' END FROM weir.flushes`); got != want {
			t.Errorf("want %s, got %s", want, got)
		}
		c.hurried = time.Time{} // a minute has passed
	}
}
