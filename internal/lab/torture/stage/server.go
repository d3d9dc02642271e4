package stage

import (
	"context"
	"path/filepath"
	"time"

	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/script"
)

// Server is a Postgres server with a clock of its own. Seeds run on it in turn, each in a copy of a template.
type Server struct {
	script.Cleanup
	Folder  string // has the clock's file, and is weir's home
	Clock   *Clock
	Cluster *postgres.Cluster
}

// Launch starts a server without any schema, at a time that is older than every seed. Close stops it, and removes its files.
func Launch(ctx context.Context, o postgres.Options) (_ *Server, err error) {
	s := &Server{}
	defer s.CloseIfFailed(&err)
	if s.Clock, o.Env, err = NewClock(&s.Cleanup, time.Date(2024, 12, 1, 0, 0, 0, 0, time.UTC)); err != nil {
		return nil, err
	}
	s.Folder = filepath.Dir(s.Clock.File)
	o.Settings["weir.always_check"] = "on"
	if s.Cluster, err = postgres.Start(ctx, o); err != nil {
		return nil, err
	}
	s.Defer(s.Cluster.Stop)
	return s, nil
}

// Start starts a server. Its template gets weir's schema from the program, and then more statements.
func Start(ctx context.Context, program string, more ...string) (_ *Server, err error) {
	s, err := Launch(ctx, postgres.Options{NoFsync: true, Settings: map[string]string{
		"autovacuum": "off", "jit": "off", "max_wal_size": "64MB", "checkpoint_timeout": "1d",
	}})
	if err != nil {
		return nil, err
	}
	defer s.CloseIfFailed(&err)
	return s, s.Migrate(ctx, program, "template", more...)
}

// Reset sets the clock, and replaces the seed's database with a copy of the template.
func (s *Server) Reset(ctx context.Context, at time.Time) error {
	if err := s.Clock.Jump(at); err != nil {
		return err
	}
	return Execute(ctx, s.Cluster.URL("postgres"),
		"DROP DATABASE IF EXISTS seed WITH (FORCE)", "CREATE DATABASE seed TEMPLATE template")
}

// URL returns the superuser's connection string for the seed's database.
func (s *Server) URL() string { return s.Cluster.URL("seed") }
