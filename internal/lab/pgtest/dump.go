package pgtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Dump copies the database app by bin's pg_dump and psql: older ones refuse the server. It returns what this machine
// lacks for that, or "".
func Dump(t testing.TB, bin postgres.Binaries, from, to *postgres.Cluster, database string, options ...string) (lacks string) {
	t.Helper()
	for _, program := range []string{"pg_dump", "psql"} {
		if !bin.Has(program) {
			return program + " beside its server"
		}
	}
	passwords := filepath.Join(t.TempDir(), "pgpass")
	if err := os.WriteFile(passwords, []byte(from.PasswordLine()+to.PasswordLine()), 0o600); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf(`'%s' -h 127.0.0.1 -U postgres -p %d %s -f dump app && '%s' -X -q -v ON_ERROR_STOP=1 -h 127.0.0.1 -U postgres -p %d -f dump %s`,
		bin.Path("pg_dump"), from.Port(), strings.Join(options, " "), bin.Path("psql"), to.Port(), database)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	cmd.Env, cmd.Dir = append(os.Environ(), "PGPASSFILE="+passwords), filepath.Dir(passwords)
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, said)
	}
	return ""
}
