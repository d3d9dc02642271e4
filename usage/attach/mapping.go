package attach

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// columns are those of weir.usage that a mapping may name, in its order. A mapping may also name dimensions.NAME.
var columns = []string{"tenant_key", "meter", "value", "at", "dimensions", "key"}

// kinds says how an expression of a type becomes a column's. %s is the expression. A column takes no other types.
var kinds = map[string]map[uint32]string{
	"value": {
		pgtype.Int2OID: "%s::numeric", pgtype.Int4OID: "%s::numeric", pgtype.Int8OID: "%s::numeric", pgtype.NumericOID: "%s::numeric",
		pgtype.Float4OID: "%s::numeric", pgtype.Float8OID: "%s::numeric",
	},
	"at":         {pgtype.TimestamptzOID: "%s", pgtype.TimestampOID: "%s"},
	"dimensions": {pgtype.JSONBOID: "%s", pgtype.JSONOID: "%s::jsonb"},
}

// hints say what to map a column to if its type is another one.
var hints = map[string]string{
	"value":      "a number is needed: write a cast, as in value=amount::numeric",
	"at":         "a timestamp is needed: convert it, as in at='to_timestamp(seconds)'",
	"dimensions": "jsonb is needed: name each one instead, as in dimensions.region=region",
}

// columnsSQL returns the lines of the view: each column of weir.usage, from the SQL that is mapped to it. It also
// returns the SQL of the column at.
func columnsSQL(ctx context.Context, db Queryer, t table, source string, o Options) (view, at string, err error) {
	mapping := o.Mapping
	own, err := fields(ctx, db, t, "*")
	if err != nil {
		return "", "", err
	}
	named := map[string]bool{}
	for _, f := range own {
		named[f.Name] = true
	}
	given, dimensions := map[string]string{}, []string{}
	for _, column := range slices.Sorted(maps.Keys(mapping)) {
		sql := mapping[column]
		if named[sql] {
			sql = pgx.Identifier{sql}.Sanitize()
		} else {
			sql = "(" + sql + ")"
		}
		dimension, is := strings.CutPrefix(column, "dimensions.")
		switch {
		case is:
			dimensions = append(dimensions, quoted(dimension), sql)
		case slices.Contains(columns, column):
			given[column] = sql
		default:
			return "", "", fmt.Errorf("%s is no column of weir.usage: map %s, or dimensions.NAME", column, strings.Join(columns, ", "))
		}
	}
	if len(dimensions) > 0 {
		if given["dimensions"] != "" {
			return "", "", fmt.Errorf("dimensions is mapped, and single dimensions too: keep one of them")
		}
		given["dimensions"] = "jsonb_build_object(" + strings.Join(dimensions, ", ") + ")"
	}
	defaults := map[string]string{"meter": quoted(source), "value": "1", "dimensions": "'{}'::jsonb", "key": "NULL::text"}
	var lines []string
	for _, column := range columns {
		sql := given[column]
		if sql == "" && named[column] {
			sql = column
		}
		if sql == "" {
			sql = defaults[column]
		}
		if sql == "" {
			return "", "", fmt.Errorf("%s has no column %s: say which one it is, as in --map %s=NAME", t.name, column, column)
		}
		if sql, err = typed(ctx, db, t, column, sql); err != nil {
			return "", "", err
		}
		if column == "at" {
			if sql, err = zoned(ctx, db, t, sql, o); err != nil {
				return "", "", err
			}
			at = sql
		}
		lines = append(lines, sql+" AS "+column)
	}
	return strings.Join(append(lines, "weir_xact AS xact"), ",\n       "), at, nil
}

// typed converts an expression to the type of a column.
func typed(ctx context.Context, db Queryer, t table, column, sql string) (string, error) {
	found, err := fields(ctx, db, t, sql)
	if err != nil {
		return "", fmt.Errorf("%s: %w", column, err)
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%s: %s isn't one column", column, sql)
	}
	convert, ok := kinds[column][found[0].DataTypeOID]
	if kinds[column] == nil {
		convert, ok = "%s::text", true
	}
	if !ok {
		return "", fmt.Errorf("%s: %s has another type: %s", column, sql, hints[column])
	}
	return fmt.Sprintf(convert, sql), nil
}

// field is a column of a query's result.
type field struct {
	Name        string
	DataTypeOID uint32
}

// fields returns the columns that SQL has in a query of the table. It reads no rows.
func fields(ctx context.Context, db Queryer, t table, sql string) (all []field, err error) {
	rows, err := db.Query(ctx, "SELECT "+sql+" FROM "+t.name+" LIMIT 0")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() { // there are none
	}
	for _, f := range rows.FieldDescriptions() {
		all = append(all, field{f.Name, f.DataTypeOID})
	}
	return all, rows.Err()
}

// quoted returns a text as SQL.
func quoted(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
