package connect

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// alone runs one statement through a pooler, in one transaction with the settings. finish ends that transaction, and
// returns whether the statement was committed. first, unless it is nil, runs before the statement.
//
// Postgres runs a batch as one transaction, so it usually needs no BEGIN and COMMIT. But the first time, BEGIN and the
// settings are sent ahead, because the driver then asks the server to describe the statement, and the server must not
// find its functions and operators on somebody else's search_path.
func (s *server) alone(ctx context.Context, conn *pgx.Conn, first *Preceding, sql string, args []any) (found pgx.Rows, finish func() error, err error) {
	data := conn.PgConn().CustomData()
	known, _ := data[described].(map[string]bool)
	if known == nil {
		known = map[string]bool{}
		data[described] = known
	}
	text := sql
	if first != nil {
		text = first.SQL + sql
	}
	batch := &pgx.Batch{}
	explicit := !known[text] || s.needsBegin.Load()
	switch {
	case !known[text]:
		if err := s.open(ctx, conn, pgx.TxOptions{}); err != nil {
			return nil, func() error { return err }, err
		}
	case explicit:
		for _, statement := range s.opening(conn, pgx.TxOptions{}) {
			batch.Queue(statement)
		}
	case needsSettings(ctx):
		batch.Queue(s.implicitOpening(conn))
	}
	ahead := batch.Len()
	if first != nil {
		batch.Queue(first.SQL, first.Args...)
	}
	batch.Queue(sql, args...)
	if explicit {
		batch.Queue("commit")
	}
	results := conn.SendBatch(ctx, batch)
	finish = func() (err error) {
		if explicit {
			err = readCommit(results)
		}
		err = errors.Join(err, results.Close()) // an implicit commit reports its error here
		known[text] = err == nil
		if !conn.IsClosed() && conn.PgConn().TxStatus() != 'I' {
			_, err2 := conn.Exec(ctx, "rollback")
			err = errors.Join(err, err2)
		}
		return err
	}
	for i := range ahead {
		var err error
		if i < ahead-1 {
			_, err = results.Exec()
		} else {
			err = s.readSettings(conn, results)
		}
		if hurried(ctx, err) || !explicit && wrongMode(err) { // the server has skipped the statement
			s.needsBegin.Store(true)
			_ = finish() // forget that it was described
			return s.alone(ctx, conn, first, sql, args)
		}
		if err != nil {
			return nil, finish, err
		}
	}
	found, err = first.readBoth(results)
	return found, finish, err
}

// readCommit reads the result of a batch's COMMIT.
func readCommit(results pgx.BatchResults) error {
	tag, err := results.Exec()
	if err == nil && tag.String() != "COMMIT" {
		return pgx.ErrTxCommitRollback
	}
	return err
}

// opening returns the statements that begin a transaction and make the settings.
func (s *server) opening(conn *pgx.Conn, o pgx.TxOptions) []string {
	version := major(conn.PgConn().ParameterStatus("server_version"))
	readOnly := "CASE WHEN " + s.readOnlySQL() + "::boolean THEN 'on' ELSE pg_catalog.current_setting('transaction_read_only') END"
	return append(append([]string{begin(o)}, strings.Split(unhurried(version), "; ")...), s.settingsSQL(conn, readOnly))
}

// settingsSQL returns the statement that makes the settings of one transaction. readOnly is an SQL expression: on or off.
// The first two columns are the server, and that value.
func (s *server) settingsSQL(conn *pgx.Conn, readOnly string) string {
	version := major(conn.PgConn().ParameterStatus("server_version"))
	all := s.withRole(settings(s.more, version, "true"), "true")
	columns := []string{serverSQL, "pg_catalog.set_config('transaction_read_only', " + readOnly + ", true)", all}
	if s.life.marks.Load() {
		columns = append(columns, markSQL)
	}
	return "SELECT " + strings.Join(columns, ", ")
}

// readSettings reads the answer to settingsSQL. A pooler may lead a connection to another server at any time.
func (s *server) readSettings(conn *pgx.Conn, results pgx.BatchResults) error {
	rows, err := results.Query()
	if err != nil {
		return err
	}
	var server, readOnly string
	for rows.Next() {
		server = string(rows.RawValues()[0])
		readOnly = string(rows.RawValues()[1])
	}
	if err := rows.Err(); err != nil {
		return err
	}
	if fenced := !s.setsReadOnly() && s.sawDefault(readOnly); !fenced {
		s.reached(linkOf(conn.PgConn()), server)
	}
	return nil
}

// open runs these statements, after a rollback if a failed transaction is still open.
func (s *server) open(ctx context.Context, conn *pgx.Conn, o pgx.TxOptions) error {
	return patiently(ctx, func() error {
		if conn.PgConn().TxStatus() != 'I' {
			if _, err := conn.Exec(ctx, "rollback"); err != nil {
				return err
			}
		}
		_, err := conn.Exec(ctx, strings.Join(s.opening(conn, o), "; "))
		return err
	})
}

// described is the key under which a connection keeps the statements that alone has run on it.
const described = "weir: described"

// rows ends the statement's transaction once the rows are read.
type rows struct {
	pgx.Rows
	finish  func() error
	release func() // nil once called
	err     error
}

func (r *rows) Next() bool {
	if r.Rows.Next() {
		return true
	}
	r.Close()
	return false
}

func (r *rows) Close() {
	r.Rows.Close()
	if r.release != nil {
		r.err = r.finish()
		r.release()
		r.release = nil
	}
}

func (r *rows) Err() error {
	return cmp.Or(r.Rows.Err(), r.err)
}

type row struct {
	rows pgx.Rows
	err  error
}

func (r row) Scan(dest ...any) error {
	if r.err != nil {
		r.rows.Close()
		return r.err
	}
	defer r.rows.Close()
	if !r.rows.Next() {
		return cmp.Or(r.rows.Err(), pgx.ErrNoRows)
	}
	if err := r.rows.Scan(dest...); err != nil {
		return err
	}
	r.rows.Close()
	return r.rows.Err()
}

// failed stands for the rows of a statement that didn't run.
type failed struct {
	pgx.Rows // nil: the methods below are all that is called
	err      error
}

func (failed) Close()                                       {}
func (f failed) Err() error                                 { return f.err }
func (failed) CommandTag() pgconn.CommandTag                { return pgconn.CommandTag{} }
func (failed) FieldDescriptions() []pgconn.FieldDescription { return nil }
func (failed) Next() bool                                   { return false }
func (f failed) Scan(...any) error                          { return f.err }
