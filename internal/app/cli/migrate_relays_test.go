package cli

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

func TestRelayOfOneDatabaseKeepsAllFromBeingUpgraded(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const release = 118 // the schema of 0.11.0
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	must(migrations.DownTo(t.Context(), eu.URL(), release))
	must(migrations.DownTo(t.Context(), us.URL(), release))
	us.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('pod-1:7', '0.11.0', now(), '{}')`)
	c := withList(t, "eu", polled(eu), "us", polled(us))

	c.run("migrate", "up").wants(exitFailed, "us: migrate: relays are running: pod-1:7 (version 0.11.0)",
		"with Helm scale to zero", "no database was changed")
	c.run("migrate", "up", "--database", "us").wants(exitFailed, "pod-1:7", "Stop them")
	c.run("migrate", "status").wants(exitOK, "all 2 databases:\n  The schema is at version 118,")

	us.Exec(t, `DELETE FROM weir.relays`)
	c.run("migrate", "up").wants(exitOK, "all 2 databases:\n  Migrated the schema from version 118 ")
}
