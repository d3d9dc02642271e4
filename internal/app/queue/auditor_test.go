package queue

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/balance"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// audited is a database with a window of one row and the value 1 in each of 2,500 hours of 2020.
type audited struct {
	*testing.T
	db      *pgtest.DB
	auditor *Auditor
	whole   time.Time
}

func newAudited(t *testing.T) *audited {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
SELECT 'usage', 't', 'm', at, '{}', at + interval '1 hour', 'sum', 1, 1, 1, at
  FROM generate_series(0, 2499) n, LATERAL (SELECT '2020-01-01Z'::timestamptz + n * interval '1 hour' AS at) h;
UPDATE weir.cursors SET rows = 2500`)
	settings := &config.Config{}
	settings.Usage.Meters = map[string]count.Meter{"m": {}}
	a := &audited{T: t, db: db, auditor: &Auditor{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Settings: settings}}
	a.finds("the first audit", "", 2500, 0, true)
	return a
}

const unnoted = `SET LOCAL session_replication_role = replica;`

// finds makes a change and an audit. whole is whether all hours have been read anew by then.
func (a *audited) finds(what, change string, total, lost int64, whole bool) balance.Balance {
	a.Helper()
	a.db.Exec(a.T, change)
	if err := a.auditor.Once(a.Context()); err != nil {
		a.Fatal(err)
	}
	c, err := count.ReadCounting(a.Context(), a.auditor.DB, provider.Stripe)
	if err != nil {
		a.Fatal(err)
	}
	meters, err := balance.Read(a.Context(), a.auditor.DB, time.Time{}, time.Now())
	if err != nil || len(meters) != 1 {
		a.Fatalf("%s: %+v, %v", what, meters, err)
	}
	if got := meters[0].Balance.B.IntPart(); got != total || c.Audit.Rows-c.Audit.Placed != lost || c.Audit.Progress.Whole.Equal(a.whole) == whole {
		a.Fatalf("%s: want a total of %d, %d lost rows and whole = %t, got %d and %+v, %+v", what, total, lost, whole, got, c.Audit, c.Audit.Progress)
	}
	a.whole = c.Audit.Progress.Whole
	return meters[0].Balance
}

func TestAuditReadsWhatHasChanged(t *testing.T) {
	pgtest.Long(t)
	a := newAudited(t)
	const late = `UPDATE weir.cursors SET rows = rows + 1; UPDATE weir.windows SET rows = rows + 1, value = value + 5, total = total + 5 WHERE from_at = '2020-02-01Z'`
	a.finds("a late row", late, 2505, 0, false)
	a.finds("a change without a note is no loss", unnoted+late, 2510, 0, true)
	a.finds("a deleted window is one", `DELETE FROM weir.windows WHERE from_at = '2020-03-01Z'`, 2509, 1, true)
	a.finds("a known loss", "", 2509, 1, false)
	a.finds("retention", `SELECT weir.trim_windows(now() - '2020-01-01 10:30Z')`, 2499, 1, false)

	const item = `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload)
VALUES ('t', 'window', 'usage/m/2020-02-02T07:00:00Z/2020-02-02T08:00:00Z/1', 'queue', 'test', '1', '{"value": "7", "timestamp": "2020-02-02T07:00:00Z"}')`
	if b := a.finds("an item", item, 2499, 1, false); b.Sending.IntPart() != 7 {
		t.Errorf("want 7 on their way, got %+v", b)
	}
	const move = unnoted + `ALTER TABLE weir.deliveries DISABLE TRIGGER transition; UPDATE weir.deliveries SET `
	if b := a.finds("it is accepted", move+`state = 'accepted', accepted_at = now()`, 2499, 1, false); b.Uncompared.IntPart() != 7 || !b.Sending.IsZero() {
		t.Errorf("want 7 not compared, got %+v", b)
	}
	const confirm = move + `state = 'confirmed', confirmed_at = now();
INSERT INTO weir.buckets (exporter, mode, meter, customer, hour) VALUES ('queue', 'test', 'm', 't', '2020-02-02 07:00Z')`
	if b := a.finds("it is confirmed", confirm, 2499, 1, false); b.D.IntPart() != 7 || !b.Uncompared.IsZero() {
		t.Errorf("want 7 confirmed, got %+v", b)
	}
}

func TestAuditGoesThroughUnchangedHoursInSlices(t *testing.T) {
	a := newAudited(t)
	const due = `UPDATE weir.audits SET result = jsonb_set(result::jsonb, '{progress,sliced}', '"2000-01-01T00:00:00Z"')::json WHERE kind = 'usage'`
	a.finds("no slice is due", unnoted+`UPDATE weir.windows SET total = 2 WHERE from_at IN ('2020-01-02Z', '2020-04-10Z')`, 2500, 0, false)
	a.finds("the first slice", due, 2501, 0, false)
	a.finds("the second", due, 2501, 0, false)
	a.finds("the last", due, 2502, 0, true)
	a.finds("a window is gone without a trace", unnoted+`DELETE FROM weir.windows WHERE from_at = '2020-01-01Z';`+due, 2501, 1, true)
}

func TestWindowsChangeWhileTheLedgerIsLocked(t *testing.T) {
	a := newAudited(t)
	tx, err := a.db.Pool().Begin(t.Context())
	if err == nil {
		defer tx.Rollback(t.Context())
		_, err = tx.Exec(t.Context(), `LOCK TABLE weir.ledger`)
	}
	if err != nil {
		t.Fatal(err)
	}
	a.db.Exec(t, `UPDATE weir.windows SET total = 2 WHERE from_at = '2020-01-02Z'`)
}

func TestAuditHurriesWhileItRaisesAnAlert(t *testing.T) {
	a := newAudited(t)
	usage := a.auditor.scans()[2]
	for _, step := range []struct {
		rows    int
		hurries bool
	}{{rows: 2501, hurries: true}, {rows: 2500}} {
		a.db.Exec(t, `UPDATE weir.cursors SET rows = $1`, step.rows)
		if err := usage.Make(t.Context(), a.db.Pool()); err != nil {
			t.Fatal(err)
		}
		if (usage.Idle < idleRest) != step.hurries || (usage.Most < longestRest) != step.hurries {
			t.Errorf("%d rows: rests for at most %v, and %v if idle", step.rows, usage.Most, usage.Idle)
		}
	}
}

func TestAuditWithDriverOptionsInTheURL(t *testing.T) {
	for _, option := range []string{"default_query_exec_mode=simple_protocol", "statement_cache_capacity=0"} {
		t.Run(option, func(t *testing.T) {
			db := pgtest.Migrated(t)
			settings := &config.Config{}
			settings.Usage.Meters = map[string]count.Meter{"m": {}}
			pool := pgtest.Open(t, db.URL()+"&"+option, machine.SessionParameters())
			a := &audited{T: t, db: db, auditor: &Auditor{DB: pool, Settings: settings}}
			a.finds("the first audit", `
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
VALUES ('usage', 't', 'm', '2020-01-01Z', '{}', '2020-01-01 01:00Z', 'sum', 1, 7, 7, '2020-01-01Z');
UPDATE weir.cursors SET rows = 1`, 7, 0, true)
		})
	}
}
