package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/doctor"
)

// What somebody has dropped isn't "up to date": migrate up prints the statement for a part of a table, and restores
// any other object.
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

	db.Exec(t, `CREATE UNIQUE INDEX deliveries_identity_idx ON weir.deliveries (identity_hash)`)
	expect(t, diagnose(c, exitFindings, "--offline"), "schema objects", doctor.Fail, "function refuse_update")
	c.run("migrate", "up").wants(exitOK, "function refuse_update", "trigger immutable of outbox", "weir migrate roles")
	c.run("migrate", "up").wants(exitOK, "up to date")
}
