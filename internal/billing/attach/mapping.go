package attach

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// columns are those of weir.usage that a mapping may name, in its order. A mapping may also name dimensions.NAME.
var columns = []string{"tenant_key", "meter", "value", "at", "dimensions", "key"}

// kinds has the casts by which an expression of a type becomes a column's. A column takes no other types.
var kinds = map[string]map[uint32]string{
	"value": {
		pgtype.Int2OID: "::numeric", pgtype.Int4OID: "::numeric", pgtype.Int8OID: "::numeric", pgtype.NumericOID: "::numeric",
		pgtype.Float4OID: "::numeric", pgtype.Float8OID: "::numeric",
	},
	"at":         {pgtype.TimestamptzOID: "", pgtype.TimestampOID: ""},
	"dimensions": {pgtype.JSONBOID: "", pgtype.JSONOID: "::jsonb"},
}

// hints say what to map a column to if its type is another one.
var hints = map[string]string{
	"value":      "a number is needed: write a cast, as in value=amount::numeric",
	"at":         "a timestamp is needed: convert it, as in at='to_timestamp(seconds)'",
	"dimensions": "jsonb is needed: name each one instead, as in dimensions.region=region",
}

// viewSQL returns the query of the view: each column of weir.usage, from the SQL that is mapped to it. It also
// returns the SQL of the column at.
func (t table) viewSQL(ctx context.Context, o Options) (view, at string, err error) {
	own, err := t.types(ctx)
	if err != nil {
		return "", "", err
	}
	given, dimensions := map[string]string{}, []string{}
	for column, sql := range sorted.Map(o.Mapping) {
		if sql, err = t.expression(ctx, sql); err != nil {
			return "", "", fmt.Errorf("%s: %w", column, err)
		}
		dimension, is := strings.CutPrefix(column, "dimensions.")
		switch {
		case is:
			dimensions = append(dimensions, quoted(dimension), sql)
		case slices.Contains(columns, column):
			given[column] = sql
		default:
			return "", "", fmt.Errorf("%s isn't a column of weir.usage: map %s, or dimensions.NAME",
				column, strings.Join(columns, ", "))
		}
	}
	if len(dimensions) > 0 {
		if given["dimensions"] != "" {
			return "", "", fmt.Errorf("--map has both dimensions and dimensions.NAME: use only one of the two forms")
		}
		given["dimensions"] = "jsonb_build_object(" + strings.Join(dimensions, ", ") + ")"
	}
	defaults := map[string]string{"meter": quoted(o.Source), "value": "1", "dimensions": "'{}'::jsonb", "key": "NULL::text"}
	keyless := given["key"] == "(NULL)" || given["key"] == "" && own["key"] == 0
	for _, meter := range o.Unique {
		named := o.Meters[meter] != "" || len(o.Meters) == 0 && meter == o.Source
		if named && keyless && !slices.Contains(t.attached, o.Source) {
			return "", "", fmt.Errorf("the meter %s counts distinct values: name their column, as in --map key=user_id", meter)
		}
	}
	var lines []string
	for _, column := range columns {
		if len(o.Meters) > 0 && (column == "meter" || column == "value") {
			if given[column] != "" {
				return "", "", fmt.Errorf("--meter gives each meter its value: leave out --map %s", column)
			}
			lines = append(lines, "weir_"+column+" AS "+column)
			continue
		}
		if own[column] != 0 {
			defaults[column] = column
		}
		sql := cmp.Or(given[column], defaults[column])
		if sql == "" {
			return "", "", fmt.Errorf("%s has no column %s: say which column to use instead, as in --map %s=NAME",
				t.name, column, column)
		}
		if sql, err = t.typed(ctx, column, sql, o); err != nil {
			return "", "", err
		}
		if column == "at" {
			at = sql
		}
		lines = append(lines, sql+" AS "+column)
	}
	from, err := t.fromSQL(ctx, o)
	return "SELECT " + strings.Join(append(lines, "weir_xact AS xact"), ",\n       ") + from, at, err
}

// fromSQL returns the view's FROM and WHERE. Unlike VALUES, a UNION tells the planner which meters there are.
func (t table) fromSQL(ctx context.Context, o Options) (string, error) {
	var meters, conditions []string
	for meter, sql := range sorted.Map(o.Meters) {
		sql, err := t.expression(ctx, sql)
		if err == nil {
			sql, err = t.typed(ctx, "value", sql, o)
		}
		if err != nil {
			return "", fmt.Errorf("meter %s: %w", meter, err)
		}
		meters = append(meters, "SELECT "+quoted(meter)+"::text, "+sql)
	}
	from := "\n  FROM " + t.name
	if len(meters) > 0 {
		from += ",\n       LATERAL (" + strings.Join(meters, " UNION ALL\n                ") +
			") weir_meters (weir_meter, weir_value)"
		conditions = append(conditions, "weir_value IS NOT NULL")
	}
	where, err := t.condition(ctx, "--where", o.Where)
	if where != "" {
		conditions = append(conditions, where)
	}
	if len(conditions) > 0 {
		from += "\n WHERE " + strings.Join(conditions, " AND ")
	}
	return from, err
}

// typed converts an expression to the type of a column.
func (t table) typed(ctx context.Context, column, sql string, o Options) (string, error) {
	found, err := t.fields(ctx, sql)
	if err != nil {
		return "", fmt.Errorf("%s: %w", column, err)
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%s: %s isn't one column", column, sql)
	}
	if _, err := t.fields(ctx, sql+", *"); pgerr.Is(err, "42803") { // grouping_error
		return "", fmt.Errorf("%s: %s combines rows, but weir needs the usage of one row: to count rows, write 1. "+
			"For seats, storage or distinct users, see docs/billing/recording.md", column, sql)
	}
	from := found[0].DataTypeOID
	cast, ok := kinds[column][from]
	switch {
	case kinds[column] == nil:
		return sql + "::text", nil
	case !ok:
		return "", fmt.Errorf("%s: %s has the wrong type: %s", column, sql, hints[column])
	case column == "at":
		return t.zoned(ctx, sql, from == pgtype.TimestamptzOID, o)
	}
	return sql + cast, nil
}

// types returns the types of the table's columns, by name.
func (t table) types(ctx context.Context) (map[string]uint32, error) {
	own, err := t.fields(ctx, "*")
	types := map[string]uint32{}
	for _, f := range own {
		types[f.Name] = f.DataTypeOID
	}
	return types, err
}

// fields returns the columns that SQL has in a query of the table. It reads no rows.
func (t table) fields(ctx context.Context, sql string) ([]pgconn.FieldDescription, error) {
	rows, err := t.db.Query(ctx, "SELECT "+sql+" FROM "+t.name+" LIMIT 0")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() { // there are none
	}
	return slices.Clone(rows.FieldDescriptions()), rows.Err()
}

// quoted returns a text as SQL.
func quoted(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
