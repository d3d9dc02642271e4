package pgtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"

	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// preparedVariable has the postgres.Files of the server that Prepare has made, as JSON.
const preparedVariable = "WEIR_TEST_PREPARED"

// preparedTemplate is the migrated database on that server.
const preparedTemplate = "weir_template"

// Prepare runs initdb and the migrations once for many test binaries, which saves each of them about two seconds. A
// binary with the returned variables starts its server from a copy of the result. Call remove when all have ended.
//
// It returns no variables if the tests don't use a local server.
func Prepare(ctx context.Context) (env []string, remove func() error, err error) {
	nothing := func() error { return nil }
	if m := mode(); m != "auto" && m != "local" {
		return nil, nothing, nil
	}
	c, err := postgres.Start(ctx, postgres.Options{NoFsync: true})
	if errors.Is(err, postgres.ErrNotInstalled) {
		return nil, nothing, nil
	}
	if err != nil {
		return nil, nil, err
	}
	files, err := fill(ctx, c)
	if err != nil {
		return nil, nil, errors.Join(err, c.Stop())
	}
	return []string{preparedVariable + "=" + string(files)}, c.Stop, nil
}

// fill gives a server the template, shuts it down, and returns the value of preparedVariable.
func fill(ctx context.Context, c *postgres.Cluster) ([]byte, error) {
	if err := execute(ctx, c.URL("postgres"), "CREATE DATABASE "+preparedTemplate+" STRATEGY file_copy"); err != nil {
		return nil, err
	}
	if err := migrations.Up(ctx, c.URL(preparedTemplate)); err != nil {
		return nil, err
	}
	if err := c.ShutDown(); err != nil {
		return nil, err
	}
	return json.Marshal(c.Files())
}

// prepared returns the files that Prepare has made for this process, or nil.
func prepared() (files *postgres.Files, err error) {
	// go test notes each call of os.Getenv, and would cache no result: the value is new in each run.
	text, ok := syscall.Getenv(preparedVariable)
	if !ok {
		return nil, nil
	}
	if err := json.Unmarshal([]byte(text), &files); err != nil {
		return nil, fmt.Errorf("%s is for make test alone: unset it: %w", preparedVariable, err)
	}
	return files, nil
}

// renewSQL moves the times that the migrations have recorded to the present. So the template is as young for the last
// package of a long run as for the first.
const renewSQL = `
SET session_replication_role = replica;
DO $$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('UPDATE %s SET %s', c.oid::regclass,
                      string_agg(format('%1$I = CASE WHEN isfinite(%1$I) THEN now() ELSE %1$I END', a.attname), ', '))
          FROM pg_class c
          JOIN pg_attribute a ON a.attrelid = c.oid AND a.atttypid = 'timestamptz'::regtype AND a.attgenerated = ''
         WHERE c.relnamespace = 'weir'::regnamespace AND c.relkind = 'r' AND pg_relation_size(c.oid) > 0
         GROUP BY c.oid
    LOOP
        EXECUTE statement;
    END LOOP;
END
$$`
