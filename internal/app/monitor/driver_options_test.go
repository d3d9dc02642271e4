package monitor

import (
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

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
