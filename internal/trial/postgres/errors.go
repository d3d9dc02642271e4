package postgres

import "errors"

// ErrNotInstalled is returned by Find if the machine has no usable Postgres server. Test with errors.Is.
var ErrNotInstalled = errors.New("no Postgres server binaries")

// ErrStopped is returned by methods that need a running cluster, after Stop. Test with errors.Is.
var ErrStopped = errors.New("cluster was stopped for good")

// ErrNoPooler is returned if PgBouncer isn't installed. Test with errors.Is.
var ErrNoPooler = errors.New("no PgBouncer (Debian and Ubuntu: apt-get install pgbouncer)")
