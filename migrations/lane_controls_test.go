package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Claims read weir.lane_controls, so a relay's role must get it with the migration alone.
func TestLaneControlsNeedNoNewGrants(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.AtVersion(t, 98)
	const relay, reader, app = "pg_monitor", "pg_signal_backend", "pg_checkpoint" // roles that every server has
	db.Exec(t, `GRANT SELECT, UPDATE ON weir.deliveries TO `+relay+`; GRANT SELECT ON weir.deliveries TO `+reader+`;
		GRANT INSERT ON weir.outbox TO `+app)
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	for role, want := range map[string]string{relay: "SELECT INSERT UPDATE", reader: "SELECT", app: ""} {
		got := one[string](t, db, `
SELECT coalesce(string_agg(p, ' '), '')
  FROM unnest('{SELECT, INSERT, UPDATE, DELETE}'::text[]) p
 WHERE has_table_privilege($1::text::regrole, 'weir.lane_controls', p)`, role)
		if got != want {
			t.Errorf("%s may %q, want %q", role, got, want)
		}
	}
}
