package cli

import (
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Each deployment has a login of its own, which works as the lasting role app_owner, and is dropped afterwards.
func TestDeploymentsWithLoginsThatExpire(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	server := pgtest.Cluster(t, postgres.Options{NoFsync: true})
	admin, err := pgx.Connect(t.Context(), server.URL("postgres"))
	must(err)
	defer admin.Close(t.Context())
	exec := func(sql string) {
		t.Helper()
		if _, err := admin.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	deployment := func(login string) *cli {
		exec(`CREATE ROLE ` + login + ` LOGIN REPLICATION PASSWORD 'secret' VALID UNTIL '2100-01-01' IN ROLE app_owner;
			ALTER ROLE ` + login + ` SET role = app_owner`)
		u, err := url.Parse(server.URL("postgres"))
		must(err)
		u.User = url.UserPassword(login, "secret")
		return newCLI(t, "WEIR_DATABASE_URL="+u.String(), "WEIR_HTTP_LISTEN=off", "WEIR_LANES_STRIPE_TYPE=null")
	}
	exec(`CREATE ROLE app_owner CREATEROLE; GRANT CREATE ON DATABASE postgres TO app_owner`)

	first := deployment("deploy_1")
	if said := first.run("migrate", "up").wants(exitOK).stderr; !strings.Contains(said, "app_owner") {
		t.Errorf("the owner isn't named: %s", said)
	}
	first.run("migrate", "roles").wants(exitOK)
	exec(`DROP ROLE deploy_1`) // fails if it owns anything

	second := deployment("deploy_2")
	second.run("migrate", "up").wants(exitOK)
	second.run("migrate", "roles").wants(exitOK)
	second.run("slot", "create").wants(exitOK) // needs the login's REPLICATION
	second.run("run", "--once").wants(exitOK)
	second.yes("slot", "drop").wants(exitOK)

	// A schema that a login owns stays open to that login. The next one learns the way out.
	exec(`REASSIGN OWNED BY app_owner TO deploy_2`)
	second.run("migrate", "up").wants(exitOK)
	third := deployment("deploy_3")
	const reassign = `REASSIGN OWNED BY deploy_2 TO app_owner`
	third.run("migrate", "up").wants(exitFailed, reassign)
	exec(reassign)
	third.run("migrate", "up").wants(exitOK)
}
