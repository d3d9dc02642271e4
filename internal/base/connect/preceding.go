package connect

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Preceding is a statement with one row. As the first argument of Pool.Query, it runs before the query, in the same
// transaction and round trip. The query sees what it has written.
//
// Query fills Into before it returns. As for any statement, only the end of the rows tells whether both have committed.
type Preceding struct {
	SQL  string
	Args []any
	Into []any
}

// cutPreceding takes a Preceding from the arguments of a query. It returns nil if they have none.
func cutPreceding(args []any) (*Preceding, []any) {
	if len(args) > 0 {
		if first, ok := args[0].(Preceding); ok {
			return &first, args[1:]
		}
	}
	return nil, args
}

// query runs p and a query on a connection without a pooler. finish returns whether both were committed.
func (p *Preceding) query(ctx context.Context, conn *pgx.Conn, sql string, args []any) (found pgx.Rows, finish func() error, err error) {
	batch := &pgx.Batch{}
	batch.Queue(p.SQL, p.Args...)
	batch.Queue(sql, args...)
	results := conn.SendBatch(ctx, batch)
	found, err = p.readBoth(results)
	return found, results.Close, err
}

// readBoth reads the row of p, unless p is nil, and returns the rows of the query.
func (p *Preceding) readBoth(results pgx.BatchResults) (pgx.Rows, error) {
	if p != nil {
		if err := results.QueryRow().Scan(p.Into...); err != nil {
			return nil, err
		}
	}
	return results.Query()
}
