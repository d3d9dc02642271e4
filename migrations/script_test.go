package migrations_test

import (
	"fmt"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// client runs a program of Postgres on a database, and returns what it prints.
func client(t *testing.T, db *pgtest.DB, input, program string, args ...string) (string, error) {
	t.Helper()
	bin, err := postgres.Find(t.Context())
	if err != nil || !bin.Has(program) {
		t.Skipf("%s isn't installed: %v", program, err)
	}
	c := db.Pool().Config().ConnConfig // the URL has parameters that older programs don't know
	args = append(args, "-h", c.Host, "-p", fmt.Sprint(c.Port), "-U", c.User, "-d", c.Database)
	cmd := exec.CommandContext(t.Context(), bin.Path(program), args...)
	cmd.Env = append(cmd.Environ(), "PGPASSWORD="+c.Password)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %.1000s", err, out)
	}
	return string(out), err
}

func psql(t *testing.T, db *pgtest.DB, sql string) error {
	t.Helper()
	_, err := client(t, db, sql, "psql", "-Xq", "-v", "ON_ERROR_STOP=1")
	return err
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// complete checks that a database has the latest schema, and that no role may do more than a producer.
func complete(t *testing.T, db *pgtest.DB) {
	t.Helper()
	difference, err := migrations.Compare(t.Context(), db.Pool())
	succeeds(t, err)
	lacks, err := migrations.Lacks(t.Context(), db.Pool())
	succeeds(t, err)
	published, err := migrations.Published(t.Context(), db.Pool(), "weir")
	succeeds(t, err)
	if !reflect.DeepEqual(difference, migrations.Difference{}) || lacks != nil || !published {
		t.Errorf("difference %v, lacks %.200v, published %t", difference, lacks, published)
	}
	excess, err := migrations.Excess(t.Context(), db.Pool())
	succeeds(t, err)
	for _, p := range excess {
		if p.Role == "PUBLIC" || p.Object != "function copied" { // a migration grants it to those who write weir.home
			t.Errorf("granted: %v", p)
		}
	}
}

func TestScriptInstallsAndUpgrades(t *testing.T) {
	pgtest.LongCore(t)
	t.Parallel()
	for _, script := range []migrations.Script{{}, {From: 2}, {From: 62, SingleTransaction: true}} {
		t.Run(fmt.Sprint(script), func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			if script.From > 0 {
				pgtest.UpTo(t, db.URL(), script.From)
				db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
					VALUES ('t', 'r', 'test', '1', '{}')`)
				later, _ := migrations.Script{From: script.From + 1}.SQL()
				if psql(t, db, later) == nil {
					t.Fatal("an upgrade has skipped a version")
				}
			} else {
				role(t, db, `ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO %s`)
			}
			sql, err := script.SQL()
			succeeds(t, err)
			sql += "CREATE TABLE IF NOT EXISTS in_the_tools_schema ();"
			if script.From != 2 {
				sql = "BEGIN;" + sql + sql + "COMMIT;"
			}
			succeeds(t, psql(t, db, sql))
			complete(t, db)
			succeeds(t, migrations.Up(t.Context(), db.URL()))
		})
	}
}
