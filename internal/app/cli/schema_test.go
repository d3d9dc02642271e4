package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/doctor"
)

// What somebody has dropped isn't "up to date": migrate up prints the statement that restores it, also where it has many lines.
func TestMigrateUpSaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.run("migrate", "up").wants(exitOK, "up to date")
	db.Exec(t, `DROP INDEX weir.deliveries_identity_idx`)
	db.Exec(t, `DROP TRIGGER immutable ON weir.outbox`)
	db.Exec(t, `DROP FUNCTION weir.refuse_update`)
	r := c.run("migrate", "up").wants(exitFindings, "CREATE UNIQUE INDEX CONCURRENTLY deliveries_identity_idx")
	if strings.Contains(r.stdout, "up to date") {
		t.Errorf("got %s", r.stdout)
	}
	found := diagnose(c, exitFindings, "--offline")
	expect(t, found, "schema objects", doctor.Fail, "function refuse_update")

	db.Exec(t, `CREATE UNIQUE INDEX deliveries_identity_idx ON weir.deliveries (identity_hash)`)
	c.run("migrate", "up").wants(exitOK, "function refuse_update", "trigger immutable of outbox", "weir migrate roles")
	c.run("migrate", "up").wants(exitOK, "up to date")
}
