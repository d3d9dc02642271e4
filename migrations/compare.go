package migrations

import (
	"context"
	"io/fs"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/pressly/goose/v3"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Difference is how a database's schema differs from this program's migrations.
type Difference struct {
	Missing []int64 // migrations that the database lacks: the program needs what they create
	Unknown []int64 // migrations of a newer program: this one doesn't know what they changed
}

// Queryer is a pgx connection or pool.
type Queryer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Compare returns how the schema of db differs. It writes nothing, and only needs to read weir.migrations.
func Compare(ctx context.Context, db Queryer) (d Difference, err error) {
	applied, err := fetch.Values[int64](ctx, db, "compare the schema's version",
		`SELECT DISTINCT version_id FROM `+versions+` WHERE is_applied AND version_id > 0 ORDER BY version_id`)
	if err != nil {
		return d, err
	}
	ours := numbers()
	for _, n := range ours {
		if !slices.Contains(applied, n) {
			d.Missing = append(d.Missing, n)
		}
	}
	for _, n := range applied {
		if !slices.Contains(ours, n) {
			d.Unknown = append(d.Unknown, n)
		}
	}
	return d, nil
}

// Latest returns the number of this program's newest migration.
func Latest() int64 { return slices.Max(numbers()) }

// numbers returns the numbers of this program's migrations.
func numbers() (all []int64) {
	entries, err := fs.ReadDir(history(), ".")
	if err != nil {
		panic("migrations: " + err.Error()) // they are embedded
	}
	for _, entry := range entries {
		if n, err := goose.NumericComponent(entry.Name()); err == nil {
			all = append(all, n)
		}
	}
	return all
}
