package attach

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const dismiss = `DELETE FROM weir.escaped_rows WHERE what = 'lost'`

// weir says how many uncounted rows have vanished without a trigger, and nothing if all of them were counted.
func TestLostRows(t *testing.T) {
	pgtest.Long(t)
	const (
		late  = `INSERT INTO calls (value, note, done) VALUES (5, 'a', true), (5, 'a', true);`
		other = `INSERT INTO calls (value, done) VALUES (1, true);`
		add   = `CREATE TABLE calls_b PARTITION OF calls FOR VALUES IN ('b'); INSERT INTO calls (value, note, done) VALUES (5, 'b', true);`
	)
	for name, tt := range map[string]struct{ final, does, billed, says string }{
		"retention":           {"", other + `DROP TABLE calls_a`, "11", ""},
		"detached, retention": {"", `ALTER TABLE calls DETACH PARTITION calls_a; COMMIT;` + other + `DROP TABLE calls_a`, "11", ""},
		"rolled back":         {"", `BEGIN;` + late + `ROLLBACK; DROP TABLE calls_a`, "10", ""},
		"moved away":          {"", late + `UPDATE calls SET note = NULL; DROP TABLE calls_a`, "20", ""},
		"dropped":             {"", late + `DROP TABLE calls_a`, "10", "(2 lost)"},
		"among others":        {"", late + other + `COMMIT; DROP TABLE calls_a`, "11", "(2 lost)"},
		"detached, dropped":   {"", late + `ALTER TABLE calls DETACH PARTITION calls_a; COMMIT; DROP TABLE calls_a`, "10", "(2 lost)"},
		"never seen":          {"", add + `DROP TABLE calls_b`, "10", "(1 lost)"},
		"without a trigger":   {"", add + `TRUNCATE calls_b`, "10", "(1 lost)"},
		"completed":           {"done", `INSERT INTO calls (value, note) VALUES (5, 'a'); COMMIT; UPDATE calls SET done = true; DROP TABLE calls_a`, "10", "(1 lost)"},
		"detached, waiting":   {"done", `INSERT INTO calls (value, note) VALUES (5, 'a'), (5, NULL); ALTER TABLE calls DETACH PARTITION calls_a;` + other, "11", "(1 lost)"},
		"detached, guarded":   {"done", `INSERT INTO calls (value, note) VALUES (5, 'a'); ALTER TABLE calls DETACH PARTITION calls_a; SELECT weir.guard('source_calls')`, "10", "(1 lost)"},
		"none waiting":        {"done", `INSERT INTO calls (value) VALUES (5); ALTER TABLE calls DETACH PARTITION calls_a;` + other, "11", ""},
		"never completed":     {"done", `INSERT INTO calls (value, note) VALUES (5, 'a'); DROP TABLE calls_a`, "10", ""},
		"whole table": {"", late + `SELECT weir.drop_view('source_calls'); ALTER TABLE calls RENAME TO old; CREATE TABLE calls (LIKE old INCLUDING ALL); DROP TABLE old;
			SELECT weir.restore_view('source_calls'); SELECT weir.guard('source_calls')`, "10", "(2 lost)"},
	} {
		t.Run(name, func(t *testing.T) {
			a := attached(t, partitioned, Options{Final: tt.final})
			a.exec(`INSERT INTO calls (value, note, done) VALUES (10, 'a', true)`)
			a.shows("10", "")
			a.exec(tt.does)
			a.shows(tt.billed, tt.says)
			a.shows(tt.billed, tt.says)
			a.exec(dismiss)
			a.shows(tt.billed, "")
			if n := text(t, a.db, `SELECT count(*)::text FROM weir.tallies`); n != "0" {
				t.Errorf("%s tallies are left", n)
			}
		})
	}
}

// A counted row that a transaction deletes and inserts again stops the cursor, until the statement that weir prints is run.
func TestMovedWithoutMarks(t *testing.T) {
	pgtest.Long(t)
	const again = `INSERT INTO calls (id, value, note) VALUES (1, 10, 'a'), (2, 5, 'a');`
	const keyed = calls + `, PRIMARY KEY (id)) PARTITION BY RANGE (id); CREATE TABLE calls_low PARTITION OF calls FOR VALUES FROM (0) TO (2);
		CREATE TABLE calls_high PARTITION OF calls DEFAULT`
	for name, tt := range map[string]struct{ does, mark, then string }{
		"deleted first":  {`SET LOCAL TimeZone = 'Asia/Tokyo'; DELETE FROM calls;` + again, "'2'", "15"},
		"inserted first": {`INSERT INTO calls (id, value) VALUES (2, 5); DELETE FROM calls_low; INSERT INTO calls (id, value) VALUES (1, 10)`, "'2'", "15"},
		"one statement":  {`WITH d AS (DELETE FROM calls RETURNING *) INSERT INTO calls_low (id, value, note) SELECT id, value, 'a' FROM d`, "'2'", "10"},
		"new usage":      {`DELETE FROM calls;` + again, "DEFAULT", "25"},
	} {
		t.Run(name, func(t *testing.T) {
			a := attached(t, keyed, Options{})
			a.exec(`INSERT INTO calls (value) VALUES (10)`)
			a.shows("10", "")
			a.exec(tt.does)
			a.shows("10", "deleted and inserted again")
			_, fix, _ := strings.Cut(text(t, a.db, `SELECT problem FROM weir.view_problem('source_calls')`), ", run ")
			a.exec(strings.Replace(fix, "'2'", tt.mark, 1))
			a.shows(tt.then, "")
			a.attach(always)
			a.shows(tt.then, "")
			a.exec(`DELETE FROM calls; INSERT INTO calls (id, value, at) VALUES (1, 10, '2026-03-11Z'), (2, -10, '2026-03-11Z')`)
			a.shows(tt.then, "")
		})
	}
}

// An application that keeps its last rows inserts one with the values of the one that it deletes. That is new usage.
func TestLastRowsKept(t *testing.T) {
	pgtest.Long(t)
	for table, hashes := range map[string]string{plain: "1", partitioned: "0"} {
		a := attached(t, table, Options{})
		a.exec(`INSERT INTO calls (value) VALUES (10)`)
		a.shows("10", "")
		a.exec(`INSERT INTO calls (value) VALUES (10); DELETE FROM calls WHERE id = 1`)
		if n := text(t, a.db, `SELECT count(removed)::text FROM weir.tallies`); n != hashes {
			t.Errorf("want %s tallies with hashes, got %s", hashes, n)
		}
		a.shows("20", "")
	}
}

// Waiting rows that stay in a replaced table are reported, and those that were copied count when they are final.
func TestReplacedTableWithWaitingRows(t *testing.T) {
	a := attached(t, plain, Options{Final: "done"})
	a.exec(`INSERT INTO calls (value) VALUES (0), (0), (0)`)
	a.exec(replace + `ALTER TABLE calls ADD more int; INSERT INTO calls SELECT * FROM calls_old WHERE id < 3; INSERT INTO calls (id, value) VALUES (4, 0)`)
	a.attach(Options{})
	a.exec(`UPDATE calls SET value = 5, done = true`)
	a.shows("15", "(1 lost)")
	a.exec(`INSERT INTO calls SELECT * FROM calls_old WHERE id = 3; UPDATE calls SET value = 5, done = true;` + dismiss)
	a.shows("20", "")
}

// A deleted row that a constraint keeps out stays reported, and the others are billed.
func TestRefusedByAConstraint(t *testing.T) {
	pgtest.Long(t)
	for _, when := range []string{"IMMEDIATE", "DEFERRED"} {
		a := attached(t, plain+`; CREATE TABLE notes (note text PRIMARY KEY); INSERT INTO notes VALUES ('a'), ('b');
			ALTER TABLE calls ADD FOREIGN KEY (tenant_key) REFERENCES notes ON DELETE CASCADE INITIALLY `+when, Options{})
		a.exec(`INSERT INTO calls (value, tenant_key) VALUES (1, 'a'), (2, 'b'); DELETE FROM notes; INSERT INTO notes VALUES ('b')`)
		a.exec(`SELECT weir.bill_escaped('source_calls', 'deleted')`)
		a.shows("2", "(1 deleted)")
	}
}

// A renewed row that is deleted can't be billed again, whichever call comes first. Other deleted rows can.
func TestRenewedAndDeleted(t *testing.T) {
	pgtest.Long(t)
	const (
		deleted = `SELECT weir.bill_escaped('source_calls', 'deleted')`
		renew   = `UPDATE calls SET weir_xact = (SELECT pg_current_xact_id());`
	)
	for _, table := range []string{plain, partitioned} {
		a := attached(t, table, Options{})
		a.exec(`INSERT INTO calls (value) VALUES (10)`)
		a.shows("10", "")
		a.exec(renew)
		a.exec(renew + `INSERT INTO calls (value) VALUES (5)`)
		a.exec(`UPDATE calls SET note = 'a'; DELETE FROM calls`)
		a.refuses(deleted, "'renewed') first")
		a.exec(`SELECT weir.bill_escaped('source_calls', 'renewed')`)
		a.exec(deleted)
		a.shows("15", "")
	}
}

// A changed row that is deleted can't get a new mark, so its last version stays reported. The other rows are billed.
func TestChangedAndDeleted(t *testing.T) {
	pgtest.Long(t)
	for _, table := range []string{plain, partitioned} {
		a := attached(t, table, Options{})
		a.exec(`INSERT INTO calls (id, value) VALUES (1, 0), (2, 0)`)
		a.shows("0", "")
		a.exec(`UPDATE calls SET value = id`)
		a.exec(`UPDATE calls SET value = 10 * id`)
		a.exec(`DELETE FROM calls WHERE id = 1`)
		a.exec(`SELECT weir.bill_escaped('source_calls', 'changed')`)
		a.shows("20", "(1 changed)")
		if left := text(t, a.db, `SELECT data ->> 'value' FROM weir.escaped_rows`); left != "10" {
			t.Errorf("want the deleted row's last value, 10, got %s", left)
		}
	}
}

// session_replication_role = replica skips the triggers for final rows. Those rows are reported, and then billed once.
func TestFinalAsAReplica(t *testing.T) {
	const replica = `SET LOCAL session_replication_role = replica;`
	a := attached(t, plain, Options{Final: "done"})
	a.exec(`INSERT INTO calls (value) VALUES (0);` + replica + `INSERT INTO calls (value) VALUES (0)`)
	a.shows("0", "")
	a.exec(replica + `UPDATE calls SET value = 5, done = true`)
	a.shows("0", "1 changed")
	a.exec(`SELECT weir.bill_escaped('source_calls', 'changed')`)
	a.shows("5", "became final without")
	a.exec(`SELECT weir.guard('source_calls')`)
	a.shows("10", "")
}

// However writes and passes interleave, no row that the triggers have followed is taken for lost.
func TestNothingIsLostUnderLoad(t *testing.T) {
	pgtest.Long(t)
	a := attached(t, partitioned, Options{Final: "done"})
	var writers sync.WaitGroup
	var left atomic.Int32
	for _, tenant := range []string{"a", "b"} {
		left.Add(1)
		writers.Go(func() {
			defer left.Add(-1)
			for range 100 {
				for _, write := range []string{
					`INSERT INTO calls (tenant_key, value, done, at) VALUES ($1, 1, true, clock_timestamp()), ($1, 2, false, clock_timestamp())`,
					`UPDATE calls SET done = true, note = 'a' WHERE tenant_key = $1`,
					`UPDATE calls SET weir_xact = DEFAULT WHERE tenant_key = $1 AND value = 1`,
					`DELETE FROM calls WHERE tenant_key = $1`,
				} {
					if _, err := a.db.Pool().Exec(t.Context(), write, tenant); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	for c := (pass.Cutter{DB: relaytest.Pool(a.T, a.db), Source: "calls"}); left.Load() > 0 && !t.Failed(); {
		if _, err := c.Cut(t.Context()); err != nil && !errors.Is(err, store.ErrBusy) {
			t.Error(err)
		}
	}
	writers.Wait()
	cutAll(t, a.db, "calls")
	if n := text(t, a.db, `SELECT count(*)::text FROM weir.escaped_rows WHERE what = 'lost'`); n != "0" {
		t.Errorf("%s passes have noted lost rows", n)
	}
}
