package count

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Neither the check nor a new expire_after reads a series' history, and a new reading doesn't either.
func TestReadingsLeaveHistoryAlone(t *testing.T) {
	pgtest.Long(t)
	const history = 10_000
	db := pgtest.Migrated(t)
	meter := DefaultMeter()
	meter.Aggregate = store.Weighted
	configure := func(db store.DB) {
		meters := Describe(map[string]Meter{"gb": meter}, map[string]Address{"stripe": {Mode: "test", MappingVersion: "1"}})
		if changed, err := Configure(t.Context(), db, meters, nil); err != nil || changed != 1 {
			t.Errorf("%d meters have changed: %v", changed, err)
		}
	}
	configure(db.Pool())
	db.Exec(t, `INSERT INTO weir.levels (tenant_key, meter, dimensions, key, at, level, names)
		SELECT 't', 'gb', '{}', 'volume-' || v, now() - n * interval '1 hour', 10, '{}'
		  FROM generate_series(0, 4) v, generate_series(20 * v, $1::int / 5) n`, history)

	work := relaytest.Measure(t, db.URL(), func(conn *pgx.Conn) {
		if warnings, err := report.ReadWarnings(t.Context(), conn); err != nil || len(warnings) != 1 {
			t.Errorf("got %+v, %v", warnings, err)
		}
		meter.ExpireAfter = 3 * time.Hour
		configure(conn)
		if _, err := conn.Exec(t.Context(), `INSERT INTO weir.levels (tenant_key, meter, dimensions, key, at, level, names)
			VALUES ('t', 'gb', '{}', 'volume-0', now(), 10, '{}')`); err != nil {
			t.Error(err)
		}
		if warnings, err := report.ReadWarnings(t.Context(), conn); err != nil || len(warnings) != 0 {
			t.Errorf("with expire_after: got %+v, %v", warnings, err)
		}
	})
	t.Logf("%d rows handled", work.Rows)
	if work.Rows > history/4 {
		t.Errorf("the plans handled %d rows, and %d of them in:\n%s", work.Rows, work.HeaviestRows, work.Heaviest)
	}
	if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.levels WHERE expiry AND at > now()`); got != "5" {
		t.Errorf("%s of 5 keys expire in the future", got)
	}
}
