package connect

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"regexp"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// DB returns the pool for libraries that use database/sql. Close it before the pool.
func (p *Pool) DB() *sql.DB {
	db := sql.OpenDB(connector{stdlib.GetPoolConnector(p.pool), p.server})
	db.SetMaxIdleConns(0) // the pool keeps them
	return db
}

type connector struct {
	driver.Connector
	server *server
}

func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := throughPooler(ctx, func() (driver.Conn, error) { return c.Connector.Connect(ctx) })
	if err != nil {
		return nil, err
	}
	if !c.server.pooled.Load() {
		return directConn{conn.(*stdlib.Conn)}, nil
	}
	return &pooledConn{Conn: conn.(*stdlib.Conn), server: c.server}, nil
}

// directConn builds and drops indexes CONCURRENTLY without a lock_timeout. These statements wait for older transactions
// as for locks, but no reader or writer waits for them, and a timeout would throw the index away.
type directConn struct{ *stdlib.Conn }

func (c directConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if !concurrently.MatchString(query) {
		return c.Conn.ExecContext(ctx, query, args)
	}
	var timeout string
	if err := c.Conn.Conn().QueryRow(ctx, `SHOW lock_timeout`).Scan(&timeout); err != nil {
		return nil, err
	}
	const set = `SELECT set_config('lock_timeout', $1, false)`
	if _, err := c.Conn.Conn().Exec(ctx, set, "0"); err != nil {
		return nil, err
	}
	result, err := c.Conn.ExecContext(ctx, query, args)
	_, restored := c.Conn.Conn().Exec(ctx, set, timeout)
	return result, errors.Join(err, restored)
}

// pooledConn begins each transaction with the settings, and runs single statements in a transaction too.
type pooledConn struct {
	*stdlib.Conn
	server *server
	within bool // a transaction
}

func (c *pooledConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	var o pgx.TxOptions
	if options.ReadOnly {
		o.AccessMode = pgx.ReadOnly
	}
	if isolation := sql.IsolationLevel(options.Isolation); isolation != sql.LevelDefault {
		o.IsoLevel = pgx.TxIsoLevel(isolation.String())
	}
	if err := c.server.open(ctx, c.Conn.Conn(), o); err != nil {
		return nil, err
	}
	c.within = true
	return pooledTx{c}, nil
}

// CREATE INDEX CONCURRENTLY can't run in a transaction, and without one the session's settings would be somebody
// else's: the index would keep functions and operators from a foreign search_path. So through a pooler weir builds the
// index normally, while writers wait.
func (c *pooledConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if c.within {
		return c.Conn.ExecContext(ctx, query, args)
	}
	began, err := c.BeginTx(ctx, driver.TxOptions{})
	if err != nil {
		return nil, err
	}
	result, err := c.Conn.ExecContext(ctx, concurrently.ReplaceAllString(query, "$1"), args)
	if err != nil {
		return nil, errors.Join(err, began.Rollback())
	}
	return result, began.Commit()
}

var concurrently = regexp.MustCompile(`(?i)^(\s*(?:CREATE\s+(?:UNIQUE\s+)?|DROP\s+)INDEX)\s+CONCURRENTLY\b`)

func (c *pooledConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if c.within {
		return c.Conn.QueryContext(ctx, query, args)
	}
	began, err := c.BeginTx(ctx, driver.TxOptions{})
	if err != nil {
		return nil, err
	}
	found, err := c.Conn.QueryContext(ctx, query, args)
	if err != nil {
		return nil, errors.Join(err, began.Rollback())
	}
	return pooledRows{found, began}, nil
}

type pooledTx struct{ conn *pooledConn }

func (t pooledTx) Commit() error {
	tag, err := t.end("commit")
	if err == nil && tag.String() != "COMMIT" {
		return pgx.ErrTxCommitRollback
	}
	return err
}

func (t pooledTx) Rollback() error {
	_, err := t.end("rollback")
	return err
}

// end has no context: database/sql passes none.
func (t pooledTx) end(how string) (pgconn.CommandTag, error) {
	t.conn.within = false
	return t.conn.Conn.Conn().Exec(context.Background(), how)
}

type pooledRows struct {
	driver.Rows
	began driver.Tx
}

func (r pooledRows) Close() error { return errors.Join(r.Rows.Close(), r.began.Commit()) }
