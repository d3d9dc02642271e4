package count

import (
	"os/exec"
	"strconv"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The statements of a cut run in psql as they stand, and bill a row there.
func TestStatementsRunInPsql(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	insert(t, db, "t api 5 2026-03-10T12:10:00Z")
	config := db.Pool().Config().ConnConfig
	psql := exec.CommandContext(t.Context(), "psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1", "--single-transaction",
		"-f", "sql/repeat.sql", "-f", "sql/leave.sql", "-f", "sql/tear.sql", "-f", "sql/torn.sql",
		"-f", "sql/sent.sql", "-f", "sql/divide.sql", "-f", "sql/move.sql", "-f", "sql/fold.sql", "-f", "sql/reopen.sql", "-f", "sql/emit.sql",
		"-f", "sql/rescue.sql", "-f", "sql/wake.sql", "-f", "sql/steps.sql", "-f", "sql/accrue.sql", "-f", "sql/thin.sql", "-f", "sql/weigh.sql")
	psql.Env = append(psql.Environ(), "PGHOST="+config.Host, "PGPORT="+strconv.Itoa(int(config.Port)), "PGUSER="+config.User,
		"PGPASSWORD="+config.Password, "PGDATABASE="+config.Database)
	if output, err := psql.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	if got := text(t, db.Pool(), billSQL); got != "t api 03 5" {
		t.Errorf("got %s", got)
	}
}
