package pgtest

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/migrations"
)

// AcceptAnyPayload is SQL after which weir.enqueue refuses no payload, as a plain INSERT doesn't.
// The function's comment keeps its definition, for restoreVet.
const AcceptAnyPayload = `
DO $$
BEGIN
    EXECUTE format('COMMENT ON FUNCTION weir.vet IS %L',
                   coalesce(obj_description('weir.vet'::regproc, 'pg_proc'), pg_get_functiondef('weir.vet'::regproc)));
    CREATE OR REPLACE FUNCTION weir.vet(lane text, subject_kind text, subject_ref text, payload jsonb) RETURNS void
    LANGUAGE plpgsql AS 'BEGIN END';
END
$$`

const restoreVet = `
DO $$
BEGIN
    EXECUTE coalesce(obj_description('weir.vet'::regproc, 'pg_proc'), '');
    COMMENT ON FUNCTION weir.vet IS NULL;
END
$$`

// Migrate migrates the database at url to weir's schema. Like Migrated, it lets the database accept any payload.
func Migrate(ctx context.Context, url string) error {
	if err := migrations.Up(ctx, url); err != nil {
		return err
	}
	return execute(ctx, url, AcceptAnyPayload)
}

// migrateTemplate also removes the old versions of functions and tables that the migrations have replaced. They are a
// tenth of the database, and each copy would have to step over them.
func migrateTemplate(ctx context.Context, url string) error {
	if err := Migrate(ctx, url); err != nil {
		return err
	}
	return execute(ctx, url, `VACUUM FULL pg_proc, pg_attribute, pg_class, pg_depend, pg_rewrite, pg_constraint`)
}

// execute runs SQL on a connection of its own.
func execute(ctx context.Context, url, sql string) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, sql)
	return errors.Join(err, conn.Close(ctx))
}
