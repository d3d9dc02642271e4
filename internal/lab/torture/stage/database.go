package stage

import (
	"context"
	"fmt"
	"net/url"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/trial/process"
)

// Each part has the role of docs/operate/roles.md, with the privileges of weir migrate roles.
const (
	RelayRole    = "weir_relay"
	OperatorRole = "weir_operator"
	StreamRole   = "weir_stream"

	Password = "simulation"
)

// Migrate creates a database with weir's schema, lets the roles log in, and then runs more statements.
func (s *Server) Migrate(ctx context.Context, program, name string, more ...string) error {
	if err := Execute(ctx, s.Cluster.URL("postgres"), "CREATE DATABASE "+name); err != nil {
		return err
	}
	database := s.Cluster.URL(name)
	weir := process.Options{Program: program, Home: s.Folder, Env: []string{"WEIR_DATABASE_URL=" + database}}
	for _, step := range []string{"up", "roles"} {
		if _, err := weir.Run(ctx, "migrate", step); err != nil {
			return err
		}
	}
	const login = " LOGIN PASSWORD '" + Password + "'"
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
	u.User = url.UserPassword(role, Password)
	return u.String()
}
