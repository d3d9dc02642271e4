package migrations

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// session is an open database.
type session struct {
	*connect.Pool
	db *sql.DB // the same connections; it builds an index concurrently unless a pooler stands between
}

// with opens the database, and calls do with it. o is nil if do only reads.
func with(ctx context.Context, url string, o *Options, do func(session) error) error {
	settings := map[string]string{"lock_timeout": "5s"} // a reader fails soon if the table is locked
	if o != nil {
		settings["lock_timeout"] = fmt.Sprint(o.LockTimeout.Milliseconds())
	}
	pool, err := connect.Open(ctx, url, 3, settings)
	if err != nil {
		return fmt.Errorf("migrate: database URL: %w", err)
	}
	defer pool.Close()
	db := pool.DB()
	defer db.Close()
	if err := check(ctx, db); err != nil {
		return fmt.Errorf("migrate: %w", err)
	}
	if err := do(session{Pool: pool, db: db}); err != nil {
		return fmt.Errorf("migrate: %w", explainRelays(err))
	}
	return nil
}

// run runs statements, each in a transaction of its own. If one doesn't get its locks, run begins again with the first.
func (s session) run(ctx context.Context, o *Options, statements ...string) error {
	return o.retry(ctx, s.db, func() error {
		for _, statement := range statements {
			_, err := s.db.ExecContext(ctx, statement)
			if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "2BP01" {
				return fmt.Errorf("an object that this migration drops is in use (%s): drop your dependent objects, migrate, "+
					"and then create them again: %w", sanitize.Line(pg.Detail), err)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// locked calls do while no other process migrates.
func (s session) locked(ctx context.Context, o *Options, do func() error) error {
	l := &lock{waiting: o.Waiting}
	if err := l.Lock(ctx, s.db); err != nil {
		return err
	}
	return errors.Join(do(), l.tx.Rollback())
}

// check returns an error if the server or database lacks what the schema needs.
func check(ctx context.Context, db *sql.DB) error {
	var version int
	var encoding string
	err := db.QueryRowContext(ctx, `SELECT current_setting('server_version_num')::int, current_setting('server_encoding')`).
		Scan(&version, &encoding)
	if err != nil {
		return fmt.Errorf("connect to the database: %w", err)
	}
	return suitable(version, encoding)
}

func suitable(version int, encoding string) error {
	if version < 150000 {
		return fmt.Errorf("the server is Postgres %d; weir needs 15 or newer, whose publications have column lists: upgrade the server", version/10000)
	}
	if encoding != "UTF8" {
		return fmt.Errorf("the database's encoding is %s, but weir needs UTF8: create the database with ENCODING 'UTF8'",
			encoding)
	}
	return nil
}

// duplicate reports whether another process has created an object meanwhile.
func duplicate(err error) bool { return pgerr.Is(err, "23505", "42P06", "42P07", "42710") }
