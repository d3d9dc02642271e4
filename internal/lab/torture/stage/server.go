package stage

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Server is a Postgres server with a clock of its own. Seeds run on it in turn, each in a copy of a template.
type Server struct {
	Folder  string // has the clock's file, and is weir's home
	Clock   *Clock
	Cluster *postgres.Cluster
}

// Start starts a server. Its template gets weir's schema from the program, and then more statements.
func Start(ctx context.Context, program string, more ...string) (*Server, error) {
	folder, err := os.MkdirTemp("", "weir-invoices-")
	if err != nil {
		return nil, err
	}
	s := &Server{Folder: folder, Clock: &Clock{File: filepath.Join(folder, "clock")}}
	if err := s.start(ctx, program, more); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Server) start(ctx context.Context, program string, more []string) error {
	env, err := s.Clock.Environment()
	if err != nil {
		return err
	}
	// The server's account has to read the clock. The template is older than every seed.
	created := time.Date(2024, 12, 1, 0, 0, 0, 0, time.UTC)
	if err := errors.Join(os.Chmod(s.Folder, 0o755), s.Clock.Jump(created)); err != nil {
		return err
	}
	s.Cluster, err = postgres.Start(ctx, postgres.Options{NoFsync: true, Env: env, Settings: map[string]string{
		"autovacuum": "off", "jit": "off", "max_wal_size": "64MB", "checkpoint_timeout": "1d",
	}})
	if err != nil {
		return err
	}
	if err := Execute(ctx, s.Cluster.URL("postgres"), "CREATE DATABASE template"); err != nil {
		return err
	}
	return Migrate(ctx, program, s.Folder, s.Cluster.URL("template"), more...)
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

// Close stops the server and removes its files.
func (s *Server) Close() (err error) {
	if s.Cluster != nil {
		err = s.Cluster.Stop()
	}
	return errors.Join(err, os.RemoveAll(s.Folder))
}
