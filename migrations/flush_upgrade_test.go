package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// A relay's role can fulfil a flush before weir migrate roles has run, and a role that only asks for one gains nothing.
func TestOnlyRelaysMaySeeWhatAFlushWaitsFor(t *testing.T) {
	pgtest.Long(t)
	const relay, producer = "pg_monitor", "pg_signal_backend" // roles that every server has
	db := pgtest.AtVersion(t, 117)
	db.Exec(t, `GRANT INSERT ON weir.windows TO `+relay+`; GRANT INSERT (tenant_key) ON weir.flushes TO `+producer)
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	for role, want := range map[string]bool{relay: true, producer: false} {
		may, err := fetch.Value[bool](t.Context(), db.Pool(), "check",
			`SELECT has_function_privilege($1, 'weir.waiting_changes(text, boolean)', 'EXECUTE')`, role)
		if err != nil || may != want {
			t.Errorf("%s: got %t, %v", role, may, err)
		}
	}
}
