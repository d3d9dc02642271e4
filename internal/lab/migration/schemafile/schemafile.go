// Package schemafile turns the files of migrations/schema into a database, and a database into those files.
// A set of files is a map from a path, such as tables/outbox.sql, to its text.
package schemafile

import (
	"context"
	_ "embed" // objects.sql
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Advice says what to do if the files and the migrations differ.
const Advice = `If you edited migrations/schema, generate a migration: go run ./internal/lab/migration NAME
If you wrote a migration by hand, overwrite the files:  go run ./internal/lab/migration -overwrite`

// DB is a pool of connections.
type DB interface {
	Begin(ctx context.Context) (pgx.Tx, error)
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// Object is a row of objects.sql.
type Object struct {
	File, Kind, Name, SQL string
	// Detail is a function's signature, the number of a view's columns, or a constraint's index.
	Detail string
}

//go:embed objects.sql
var objectsSQL string

// ReparseSQL makes functions comparable. Postgres prints a BETWEEN in a RETURN body with parentheses
// that it drops when it reads them back.
const ReparseSQL = `
DO $$ BEGIN EXECUTE (
    SELECT coalesce(string_agg(pg_get_functiondef(oid), ';'), '')
      FROM pg_proc
     WHERE pronamespace = 'weir'::regnamespace AND prosqlbody IS NOT NULL);
END $$`

// Objects returns the objects of the schema weir as they are after the statement first, which is undone.
func Objects(ctx context.Context, db DB, first string) ([]Object, error) {
	tx, err := db.Begin(ctx)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback(ctx) //nolint:errcheck // nothing is to be kept
	const settings = `SET LOCAL TimeZone = 'UTC'; SET LOCAL search_path = pg_catalog; SET LOCAL jit = off;`
	if _, err := tx.Exec(ctx, settings+first); err != nil {
		return nil, err
	}
	rows, err := tx.Query(ctx, objectsSQL)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Object])
}

// Run runs any number of statements in one transaction.
func Run(ctx context.Context, db DB, sql string) error {
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, sql)
		return err
	})
}

// Load runs the files in an empty database.
func Load(ctx context.Context, db DB, files map[string]string) error {
	if _, err := db.Exec(ctx, `CREATE SCHEMA weir`); err != nil {
		return err
	}
	// A file may have to wait for those that it depends on.
	for paths := slices.Sorted(maps.Keys(files)); len(paths) > 0; {
		var waiting []string
		var failed error
		for _, path := range paths {
			if err := Run(ctx, db, "SET LOCAL check_function_bodies = off;\n"+files[path]); err != nil {
				waiting = append(waiting, path)
				failed = errors.Join(failed, fmt.Errorf("%s: %w", path, err))
			}
		}
		if len(waiting) == len(paths) {
			return fmt.Errorf("correct these files, which don't run:\n%w", failed)
		}
		paths = waiting
	}
	return nil
}

// Read returns the migrations in the folder history of dir, and the files in its folder schema.
func Read(dir string) (migrations, files map[string]string, err error) {
	if migrations, err = read(filepath.Join(dir, "history"), "*.sql"); err != nil {
		return nil, nil, err
	}
	files, err = read(filepath.Join(dir, "schema"), "*.sql", "*/*.sql", "functions/*/*.sql")
	return migrations, files, err
}

func read(dir string, patterns ...string) (map[string]string, error) {
	files := map[string]string{}
	for _, pattern := range patterns {
		paths, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			text, err := os.ReadFile(filepath.Join(dir, path))
			if err != nil {
				return nil, err
			}
			files[path] = string(text)
		}
	}
	return files, nil
}

// Differing returns the sorted keys that only one map has, or whose texts differ.
func Differing(a, b map[string]string) []string {
	all := maps.Clone(a)
	maps.Copy(all, b)
	maps.DeleteFunc(all, func(key, _ string) bool { return a[key] == b[key] && a[key] != "" })
	return slices.Sorted(maps.Keys(all))
}
