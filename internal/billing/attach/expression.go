package attach

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// expression returns a column's name or a person's SQL in a form that needs no search path.
func (t table) expression(ctx context.Context, sql string) (string, error) {
	own, err := t.types(ctx)
	if err != nil {
		return "", err
	}
	if own[sql] != 0 {
		return pgx.Identifier{sql}.Sanitize(), nil
	}
	return t.qualify(ctx, "("+sql+")")
}

// condition is expression for SQL that has to be true or false. An empty condition stays empty.
func (t table) condition(ctx context.Context, flag, sql string) (string, error) {
	if sql == "" {
		return "", nil
	}
	sql, err := t.expression(ctx, sql)
	if err == nil {
		_, err = t.qualify(ctx, sql+" IS TRUE")
	}
	if err != nil {
		return "", fmt.Errorf("%s needs a condition on the columns of %s: %w", flag, t.name, err)
	}
	return sql, nil
}

// qualify adds a schema to each table, function and type that Postgres doesn't find: the table's schema, or else
// public. With those on its search path, weir would also run their functions in place of Postgres' own.
func (t table) qualify(ctx context.Context, sql string) (string, error) {
	_, err := t.fields(ctx, sql)
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || !pgerr.Is(err, "42") { // syntax error or access rule violation
		return sql, err
	}
	if place := unknownName(err); place >= 0 && place < utf8.RuneCountInString(sql) {
		letters := []rune(sql)
		for _, schema := range []string{t.schema, "public"} {
			tried := string(letters[:place]) + schema + "." + string(letters[place:])
			_, err := t.fields(ctx, tried)
			if unknownName(err) != place && !pgerr.Is(err, "42601", "0A000", "3F000") { // no schema can stand there
				return t.qualify(ctx, tried)
			}
		}
	}
	// Without its SQLSTATE, which would be explained as a fault of weir's schema.
	return "", errors.New(strings.TrimSuffix(pg.Message+". "+pg.Hint, ". "))
}

// unknownName returns at which character the SQL of table.fields names something that doesn't exist, or -1.
func unknownName(err error) int {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || !pgerr.Is(err, "42P01", "42883", "42704") { // undefined table, function, object
		return -1
	}
	return max(int(pg.Position)-len("SELECT ")-1, -1)
}

// Qualify returns SQL on the rows of a table in a form that needs no search path.
func Qualify(ctx context.Context, db Queryer, name, sql string) (string, error) {
	t, err := look(ctx, db, name)
	if err != nil {
		return "", err
	}
	return t.qualify(ctx, sql)
}
