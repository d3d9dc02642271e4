package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/daemon"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/machine"
)

// Clone copies the test database of the settings on its server, with its rows, and returns the URL of the copy. Relays
// send from the copy if they would from the original. Nobody may stay connected to the original meanwhile.
func Clone(ctx context.Context, c *config.Config, name string, log *slog.Logger) (string, error) {
	if name == "" || len(name) > 63 {
		return "", errors.New("the name of a database must have 1 to 63 bytes")
	}
	from := c.Database.URL.Reveal()
	var original, history string
	err := connected(ctx, from, func(db *connect.Pool) error {
		if err := refuseLive(ctx, db, c); err != nil {
			return err
		}
		return db.QueryRow(ctx, `SELECT current_database(), `+machine.HistorySQL).Scan(&original, &history)
	})
	if err != nil {
		return "", err
	}
	if err := onServer(ctx, from, `CREATE DATABASE `+quoted(name)+` TEMPLATE `+quoted(original)); err != nil {
		return "", fmt.Errorf("clone %s: %w", original, err)
	}
	to := sibling(from, name)
	settings := *c
	settings.Database.URL = config.DSN(to)
	err = connected(ctx, to, func(db *connect.Pool) error {
		if err := migrate(ctx, &admin.Database{Pool: db, Settings: &settings}); err != nil {
			return err
		}
		if _, err := db.Exec(ctx, moveInSQL, history); err != nil {
			return err
		}
		return daemon.Enqueue(ctx, db, &settings, log)
	})
	if err != nil {
		return "", errors.Join(err, Drop(context.WithoutCancel(ctx), from, name))
	}
	return to, nil
}

// moveInSQL makes the clone a home, if $1, the original, was one. Its new windows get identifiers of their own.
const moveInSQL = `
WITH relays AS (DELETE FROM weir.relays),
     checkpoints AS (DELETE FROM weir.checkpoints),
     named AS (UPDATE weir.cursors
                  SET database_name = left(replace(gen_random_uuid()::text, '-', ''), 16), written_at = now()
                WHERE source = 'usage' AND NOT copied)
UPDATE weir.home SET history = ` + machine.HistorySQL + `, written_at = now() WHERE history = $1 AND NOT copied`

// Drop removes a clone of the database at url.
func Drop(ctx context.Context, url, name string) error {
	return onServer(ctx, url, `DROP DATABASE `+quoted(name)+` WITH (FORCE)`)
}

// onServer runs a statement in the database postgres, so that several clones can be made at once.
func onServer(ctx context.Context, url, sql string) error {
	conn, err := connect.Direct(ctx, sibling(url, "postgres"), nil, func(*pgx.ConnConfig) {})
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, sql)
	return err
}

func connected(ctx context.Context, url string, do func(*connect.Pool) error) error {
	db, err := connect.Open(ctx, url, 2, nil)
	if err != nil {
		return err
	}
	defer db.Close()
	return do(db)
}

func quoted(name string) string { return pgx.Identifier{name}.Sanitize() }

// sibling returns a connection string for another database of the same server.
func sibling(dsn, name string) string {
	u, err := url.Parse(dsn)
	if err != nil || u.Scheme == "" {
		return dsn + ` dbname='` + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(name) + `'`
	}
	query := u.Query()
	query.Del("dbname")
	query.Del("database")
	u.RawQuery = strings.ReplaceAll(query.Encode(), "+", "%20")
	u.Path = "/" + name
	return u.String()
}
