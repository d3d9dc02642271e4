package migrations_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// Going live grants weir_producer before the installation. That role can't dump weir's tables. The server is the
// test's own, since the roles' names matter.
func TestInstallationWarnsOfTheApplicationsOwnDump(t *testing.T) {
	t.Parallel()
	conn, err := pgx.Connect(t.Context(), pgtest.Cluster(t, postgres.Options{NoFsync: true}).URL("postgres"))
	succeeds(t, err)
	defer conn.Close(t.Context())
	_, err = conn.Exec(t.Context(), ordersSQL+`CREATE ROLE weir_producer; CREATE ROLE app LOGIN IN ROLE weir_producer;
		GRANT ALL ON orders, orders_id_seq, notes TO app`)
	succeeds(t, err)
	var said string
	succeeds(t, migrations.CheckBackups(t.Context(), conn, migrations.Options{Warning: func(text string) { said = text }}))
	if !strings.Contains(said, "GRANT weir_reader TO app;") {
		t.Errorf("the warning is %q", said)
	}
}
