package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/migration/schemafile"
)

// statement is SQL that is sent at once, and so runs in one transaction.
type statement struct {
	sql   string
	alone bool // it may take long, so it shares no transaction with other statements' locks
}

// step changes one object, or is a whole migration. Both directions can be repeated.
type step struct{ up, down []statement }

// brief returns a step that reads no table.
func brief(up, down string) step {
	return step{up: []statement{{sql: up}}, down: []statement{{sql: down}}}
}

func (s step) transactional() bool {
	return !slices.ContainsFunc(slices.Concat(s.up, s.down), func(s statement) bool { return s.alone })
}

// String returns the file of a migration.
func (s step) String() string {
	text := "-- +goose Up\n" + section(s.up) + "\n-- +goose Down\n" + section(s.down)
	if s.transactional() {
		return text
	}
	return "-- +goose NO TRANSACTION\n" + text
}

func section(statements []statement) (text string) {
	for _, s := range statements {
		if strings.Count(s.sql, ";") > 1 {
			s.sql = "-- +goose StatementBegin\n" + s.sql + "\n-- +goose StatementEnd"
		}
		text += "\n" + s.sql + "\n"
	}
	return text
}

// joined merges the neighbours that may share a transaction.
func joined(statements []statement) (all []statement) {
	for i, s := range statements {
		if i == 0 || s.alone || statements[i-1].alone {
			all = append(all, s)
		} else {
			all[len(all)-1].sql += "\n\n" + s.sql
		}
	}
	return all
}

func execute(ctx context.Context, db schemafile.DB, statements []statement) (err error) {
	for _, s := range statements {
		if s.alone {
			_, err = db.Exec(ctx, s.sql)
		} else {
			err = schemafile.Run(ctx, db, s.sql)
		}
		if err != nil {
			return fmt.Errorf("%w, in:\n%.500s", err, s.sql)
		}
	}
	return nil
}

// order runs the steps, always the first that Postgres accepts, and returns them as one migration.
func order(ctx context.Context, db schemafile.DB, steps []step) (m step, _ error) {
	for len(steps) > 0 {
		var failed error
		i := slices.IndexFunc(steps, func(s step) bool {
			err := execute(ctx, db, s.up)
			failed = errors.Join(failed, err)
			return err == nil
		})
		if i < 0 {
			return m, failed
		}
		m.up = append(m.up, steps[i].up...)
		m.down = slices.Concat(steps[i].down, m.down)
		steps = slices.Delete(steps, i, i+1)
	}
	return step{up: joined(m.up), down: joined(m.down)}, nil
}

// rehearse makes a migration of the steps, and checks that it leads from one schema to the other and
// back without rewriting a table. It leaves the migration applied.
func rehearse(ctx context.Context, db schemafile.DB, steps []step, from, to schema) (step, error) {
	before, err := storage(ctx, db)
	if err != nil {
		return step{}, err
	}
	m, err := order(ctx, db, steps)
	if err != nil {
		return m, err
	}
	after, err := storage(ctx, db)
	if err != nil {
		return m, err
	}
	for name, file := range before {
		if after[name] != file {
			return m, fmt.Errorf("a generated column or a volatile default would rewrite weir.%s and keep writers "+
				"out: add a plain column, then set its default, and fill it in batches", name)
		}
	}
	if err := m.reaches(ctx, db, m.down, from); err != nil {
		return m, fmt.Errorf("the migration's Down: %w", err)
	}
	if err := m.reaches(ctx, db, m.up, to); err != nil {
		return m, fmt.Errorf("the migration's Up: %w", err)
	}
	return m, nil
}

// reaches runs one direction, twice if it has no transaction, and compares the result with want.
func (s step) reaches(ctx context.Context, db schemafile.DB, statements []statement, want schema) error {
	if !s.transactional() {
		statements = slices.Repeat(statements, 2)
	}
	if err := execute(ctx, db, statements); err != nil {
		return err
	}
	got, err := readSchema(ctx, db, want.Source)
	if err != nil {
		return err
	}
	if keys := schemafile.Differing(got.definitions(), want.definitions()); len(keys) > 0 {
		return fmt.Errorf("%q would be wrong", keys)
	}
	return nil
}

const storageSQL = `
SELECT json_object_agg(relname, relfilenode::text)
  FROM pg_class
 WHERE relnamespace = 'weir'::regnamespace AND relkind = 'r'`

// storage returns each table's file, which changes when Postgres rewrites the table.
func storage(ctx context.Context, db schemafile.DB) (files map[string]string, err error) {
	err = pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error { return tx.QueryRow(ctx, storageSQL).Scan(&files) })
	return files, err
}
