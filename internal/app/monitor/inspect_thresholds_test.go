package monitor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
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
		in := Inspection{DB: relaytest.Pool(t, db), Settings: &config.Config{}}
		got := in.run(t.Context(), []Check{{Of: "Thresholds", Run: checkThresholds}})
		if len(got) != 1 || got[0].Code != "thresholds.overdue" || strings.Contains(got[0].Fix, end) != step.named {
			t.Errorf("after %s: got %+v", step.sql, got)
		}
	}
}
