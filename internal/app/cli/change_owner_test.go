package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// After the example's script, the new owner has all of weir, so it may even remove it.
func TestScriptChangesTheOwner(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	role := db.Name() + "_owner"
	db.Exec(t, "CREATE ROLE "+role)
	script := strings.ReplaceAll(textOf(repository+"/examples/sql/change_owner.sql"), "OWNER TO app", "OWNER TO "+role)
	newShell(t).paste("psql -Xq -v ON_ERROR_STOP=1 '" + libpqURL(t, db) + "' <<'SQL'\n" + script + "SQL\n")

	c.env = append(c.env, "WEIR_DATABASE_URL="+db.URL()+"&role="+role)
	c.run("migrate", "up").wants(exitOK, "up to date")
	c.run("migrate", "remove").wants(exitOK, "--yes")
}
