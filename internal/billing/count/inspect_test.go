package count

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestOverdueThresholdsNameWhoLocksThem(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.gauges (tenant_key, meter, begins, ends, due_at)
VALUES ('t', 'm', now(), now() + interval '1 day', now() - interval '2 hours')`)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	end := fmt.Sprintf("pg_terminate_backend(%d)", tx.Conn().PgConn().PID())
	for _, step := range []struct {
		sql   string
		named bool
	}{
		{sql: `SET LOCAL application_name = psql; SELECT FROM weir.gauges`},
		{sql: `SELECT FROM weir.gauges FOR UPDATE`, named: true},
		{sql: `SET LOCAL application_name = weir`},
	} {
		if _, err := tx.Exec(t.Context(), step.sql); err != nil {
			t.Fatal(err)
		}
		in := Inspector{DB: relaytest.Pool(t, db)}
		got := problem.Find(t.Context(), problem.Source{Find: in.checkThresholds})
		if len(got) != 1 || got[0].Code != "thresholds.overdue" || strings.Contains(got[0].Fix, end) != step.named {
			t.Errorf("after %s: got %+v", step.sql, got)
		}
	}
}

// A meter that isn't stored is a difference only once its relay has had time to store it.
func TestStartingRelayHasTimeToStoreItsMeters(t *testing.T) {
	in := Inspector{DB: relaytest.Pool(t, pgtest.Migrated(t))}
	meters := Describe(
		map[string]Meter{"tokens": {Lane: "stripe", Aggregate: "sum"}},
		map[string]Address{"stripe": {Mode: "test", MappingVersion: "1"}})
	for age, want := range map[time.Duration]int{0: 0, time.Hour: 1} {
		relays := []home.Relay{{Owner: "a", StartedAt: time.Now().Add(-age), Meters: meters}}
		if got, err := in.meterDifferences(t.Context(), relays); err != nil || len(got) != want {
			t.Errorf("%v after the start: got %v, %v; want %d", age, got, err, want)
		}
	}
}
