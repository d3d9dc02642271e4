// Package anytx runs a producer's statements in a transaction of pgx or of database/sql.
package anytx

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
)

// Scan reads the current row.
type Scan func(columns ...any) error

// Runner runs a query with its one parameter, and calls each for every row.
type Runner func(query, given string, each func(Scan) error) error

// Pgx returns the Runner of a transaction of pgx.
func Pgx(ctx context.Context, tx pgx.Tx) Runner {
	return func(query, given string, each func(Scan) error) error {
		rows, err := tx.Query(ctx, query, given)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := each(rows.Scan); err != nil {
				return err
			}
		}
		return rows.Err()
	}
}

// SQL returns the Runner of a transaction of database/sql.
func SQL(ctx context.Context, tx *sql.Tx) Runner {
	return func(query, given string, each func(Scan) error) error {
		rows, err := tx.QueryContext(ctx, query, given)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := each(rows.Scan); err != nil {
				return err
			}
		}
		return rows.Err()
	}
}
