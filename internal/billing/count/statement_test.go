package count

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The statements of a cut run in psql as they stand, and find what a row has to bill there.
func TestStatementsRunInPsql(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	insert(t, db, "t api 5 2026-03-10T12:10:00Z")
	config := db.Pool().Config().ConnConfig
	psql := exec.CommandContext(t.Context(), "psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1", "--single-transaction", "--no-align",
		"-f", "sql/repeat.sql", "-f", "sql/thin.sql",
		"-c", `\cd divide`, "-f", "sql/tear.sql", "-f", "sql/torn.sql", "-f", "sql/sent.sql", "-f", "sql/divide.sql",
		"-c", `\cd ../pass`, "-f", "sql/leave.sql", "-f", "sql/move.sql", "-f", "sql/fold.sql", "-f", "sql/reopen.sql",
		"-f", "sql/rescue.sql", "-f", "sql/wake.sql", "-f", "sql/steps.sql", "-f", "sql/accrue.sql",
		"-c", `\cd ../emit`, "-f", "sql/due.sql", "-f", "sql/weighted.sql", "-f", "sql/peaks.sql", "-f", "sql/levels.sql",
		"-f", "sql/later_levels.sql",
		"-c", `\cd ../report`, "-f", "sql/weigh.sql")
	psql.Env = append(psql.Environ(), "PGHOST="+config.Host, "PGPORT="+strconv.Itoa(int(config.Port)), "PGUSER="+config.User,
		"PGPASSWORD="+config.Password, "PGDATABASE="+config.Database)
	output, err := psql.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	if !strings.Contains(string(output), "|usage|t|api|{}|sum|5|") {
		t.Errorf("want a window that has gained 5 among those that are due, got\n%s", output)
	}
}
