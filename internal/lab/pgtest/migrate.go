package pgtest

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/migrations"
)

// Migrate migrates the database at url to weir's schema. Like Migrated, it lets the database accept any payload.
func Migrate(ctx context.Context, url string) error {
	if err := migrations.Up(ctx, url); err != nil {
		return err
	}
	return execute(ctx, url, `ALTER TABLE weir.outbox DISABLE TRIGGER vet`)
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
