package stage

import (
	"context"
	"fmt"
	"net/url"
	"os/exec"

	"github.com/jackc/pgx/v5"
)

// Each part has the role of docs/operate/roles.md, with the privileges of weir migrate roles.
const (
	RelayRole    = "weir_relay"
	OperatorRole = "weir_operator"
	StreamRole   = "weir_stream"

	password = "simulation"
)

// Migrate gives a database weir's schema, lets the roles log in, and then runs more statements. The program runs in home.
func Migrate(ctx context.Context, program, home, database string, more ...string) error {
	for _, step := range []string{"up", "roles"} {
		migrate := exec.CommandContext(ctx, program, "migrate", step)
		migrate.Dir, migrate.Env = home, []string{"HOME=" + home, "WEIR_DATABASE_URL=" + database}
		if out, err := migrate.CombinedOutput(); err != nil {
			return fmt.Errorf("weir migrate %s: %w: %s", step, err, out)
		}
	}
	const login = " LOGIN PASSWORD '" + password + "'"
	return Execute(ctx, database, append([]string{
		"ALTER ROLE " + RelayRole + login, "ALTER ROLE " + OperatorRole + login, "CREATE ROLE " + StreamRole + " REPLICATION" + login, "VACUUM FREEZE",
	}, more...)...)
}

// Execute runs statements on a connection of their own.
func Execute(ctx context.Context, database string, statements ...string) error {
	conn, err := pgx.Connect(ctx, database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for _, sql := range statements {
		if _, err := conn.Exec(ctx, sql); err != nil {
			return fmt.Errorf("%s: %w", sql, err)
		}
	}
	return nil
}

// As returns a cluster's connection string for one of the roles.
func As(role, database string) string {
	u, err := url.Parse(database)
	if err != nil {
		panic(err) // the cluster made it
	}
	u.User = url.UserPassword(role, password)
	return u.String()
}
