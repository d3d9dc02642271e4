package citus

import (
	"context"
	_ "embed" // schema.sql
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
)

//go:embed schema.sql
var schema string

// Installed says by what the functions are delegated.
type Installed struct {
	Table  string `json:"table"`
	Column string `json:"column"` // the table's distribution column
	Type   string `json:"type"`   // of the column, and of the functions' first argument
}

const tableSQL = `
SELECT p.logicalrelid::text, a.attname::text, format_type(a.atttypid, NULL),
       a.atttypid = ANY ('{text, varchar, uuid, bigint, integer}'::regtype[]),
       EXISTS (SELECT FROM pg_dist_partition WHERE logicalrelid = to_regclass('weir_citus.events') AND colocationid <> p.colocationid)
  FROM pg_dist_partition p
  JOIN pg_attribute a ON a.attrelid = p.logicalrelid AND a.attname = column_to_column_name(p.logicalrelid, p.partkey)
 WHERE p.logicalrelid = to_regclass($1) AND p.partmethod = 'h' AND p.repmodel = 's'`

// Install creates or updates the schema weir_citus, in one transaction on all nodes. Its functions are colocated with a table of the
// application.
func Install(ctx context.Context, coordinator, table string) (*Installed, error) {
	pool, err := connect.Open(ctx, coordinator, 1, map[string]string{"lock_timeout": "5s"})
	if err != nil {
		return nil, fmt.Errorf("the coordinator's URL: %w", err)
	}
	defer pool.Close()
	switch node, err := Look(ctx, pool); {
	case err != nil:
		return nil, err
	case node == nil:
		return nil, errors.New("this database doesn't have the extension citus: give --coordinator the URL of the cluster's coordinator")
	case node.Worker != "":
		return nil, fmt.Errorf("%s is a worker: give --coordinator the URL of the cluster's coordinator", node.Worker)
	}
	var in Installed
	err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		var known, elsewhere bool
		switch err := tx.QueryRow(ctx, tableSQL, table).Scan(&in.Table, &in.Column, &in.Type, &known, &elsewhere); {
		case errors.Is(err, pgx.ErrNoRows):
			return fmt.Errorf("there is no table %s that is distributed by a column, with one placement for each shard: name one with its schema, as in public.orders", table)
		case err != nil:
			return err
		case !known:
			return fmt.Errorf("%s is distributed by %s, of type %s: name a table whose tenant is text, varchar, uuid, bigint or integer", in.Table, in.Column, in.Type)
		case elsewhere:
			return fmt.Errorf("weir_citus.events isn't colocated with %s: run SELECT alter_distributed_table('weir_citus.events', colocate_with => %s) on the coordinator, and try again",
				in.Table, literal(in.Table))
		}
		script := strings.NewReplacer(":tenant_type", in.Type, "=> :table", "=> "+literal(in.Table)).Replace(schema)
		_, err := tx.Conn().PgConn().Exec(ctx, script).ReadAll()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("install schema weir_citus: %w", err)
	}
	return &in, nil
}

func literal(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
