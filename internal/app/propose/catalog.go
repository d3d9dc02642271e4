package propose

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/usage/attach"
)

// catalog is the application's tables.
type catalog struct {
	db     fetch.DB
	tables []*table
}

type table struct {
	Name    string
	SQL     string // quoted, with its schema
	Rows    float64
	Columns []*column
}

type column struct {
	Name, SQL string
	Kind      string // number, text, uuid, json, jsonb, boolean, timestamp, timestamptz or other
	Nullable  bool
	Primary   bool      // it is the whole primary key
	Unique    bool      // no two rows have the same value
	Foreign   [2]string // the SQL of the table and the column that its foreign key names

	table  *table
	refers *column // by a foreign key, or else by its name
}

const catalogSQL = `
SELECT c.relname::text, c.oid::regclass::text, greatest(c.reltuples, 0)::float8,
       jsonb_agg(jsonb_build_object(
           'name', attname, 'sql', quote_ident(attname), 'nullable', NOT attnotnull,
           'kind', CASE WHEN typcategory = 'N' THEN 'number'
                        WHEN typcategory IN ('S', 'E') THEN 'text'
                        WHEN typcategory = 'B' THEN 'boolean'
                        WHEN typname IN ('uuid', 'json', 'jsonb', 'timestamp', 'timestamptz') THEN typname
                        ELSE 'other' END,
           'primary', key.is_primary, 'unique', key.is_primary IS NOT NULL,
           'foreign', (SELECT ARRAY[confrelid::regclass::text, quote_ident(f.attname)]
                         FROM pg_constraint
                         JOIN pg_attribute f ON f.attrelid = confrelid AND f.attnum = confkey[1]
                        WHERE conrelid = c.oid AND conkey = ARRAY[a.attnum] AND conparentid = 0
                        LIMIT 1)) ORDER BY attnum)
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = c.relnamespace
  JOIN pg_attribute a ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
  JOIN pg_type t ON t.oid = atttypid
 CROSS JOIN LATERAL (SELECT bool_or(indisprimary) FROM pg_index
                      WHERE indrelid = c.oid AND indisunique AND indnkeyatts = 1 AND indkey[0] = attnum
                        AND indpred IS NULL) key (is_primary)
 WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition
   AND nspname !~ '^(pg_|information_schema$|weir$|weir_citus$)'
 GROUP BY c.oid, c.relname, c.reltuples, nspname
 ORDER BY nspname <> 'public', length(c.relname), 2`

func readCatalog(ctx context.Context, db fetch.DB) (catalog, error) {
	tables, err := fetch.Structs[table](ctx, db, "read the tables", catalogSQL)
	c := catalog{db: db}
	named := map[string][]*table{} // by each ending of their names: Django's app_account is an account
	for _, t := range tables {
		c.tables = append(c.tables, &t)
		parts := strings.Split(singular(t.noun()), "_")
		for i := range parts {
			ending := strings.Join(parts[i:], "")
			named[ending] = append(named[ending], &t)
		}
	}
	for _, t := range c.tables {
		for _, col := range t.Columns {
			col.table = t
			stem, isID := strings.CutSuffix(words(col.Name), "_id")
			alike := named[strings.ReplaceAll(stem, "_", "")]
			if col.Foreign[0] != "" {
				col.refers = c.table(col.Foreign[0]).column(col.Foreign[1])
			} else if isID && len(alike) > 0 && alike[0] != t {
				if key := alike[0].key(); key != nil && key.Kind == col.Kind {
					col.refers = key
				}
			}
		}
	}
	return c, err
}

// table finds a table by its name, with or without its schema and quotes. It returns nil if there is none.
func (c catalog) table(name string) *table {
	return first(c.tables, func(t *table) bool {
		return t.Name == unquoted(name) || unquoted(t.SQL) == unquoted(name)
	})
}

// column returns nil if there is no such column, or no table.
func (t *table) column(name string) *column {
	if t == nil {
		return nil
	}
	return first(t.Columns, func(c *column) bool { return c.Name == name || c.SQL == name })
}

// noun returns what a table's name says of its rows.
func (t *table) noun() string { return strings.TrimSuffix(words(t.Name), "_table") }

func (t *table) key() *column { return first(t.Columns, func(c *column) bool { return c.Primary }) }

// matching returns the columns whose names match, and whose kinds begin with kind.
func (t *table) matching(kind string, name *regexp.Regexp) []*column {
	return slices.DeleteFunc(slices.Clone(t.Columns), func(c *column) bool {
		return !strings.HasPrefix(c.Kind, kind) || !name.MatchString(words(c.Name))
	})
}

// find returns a column of a kind for the first of the names that matches one, or nil.
func (t *table) find(kind string, names ...*regexp.Regexp) *column {
	for _, name := range names {
		if found := t.matching(kind, name); len(found) > 0 {
			return found[0]
		}
	}
	return nil
}

// sample returns the different values of SQL in some rows of a table. It only improves a guess, so it returns nothing
// if the table can't be read.
func (c catalog) sample(ctx context.Context, t *table, sql string) []string {
	const query = `
SELECT DISTINCT v FROM (SELECT (%s)::text FROM %s LIMIT 10000) r (v) WHERE v <> '' ORDER BY v LIMIT 1000`
	values, _ := fetch.Values[string](ctx, c.db, "sample", fmt.Sprintf(query, sql, t.SQL))
	return values
}

func first[T any](all []*T, is func(*T) bool) *T {
	if i := slices.IndexFunc(all, is); i >= 0 {
		return all[i]
	}
	return nil
}

// words returns a name in small letters, with _ between its words.
func words(name string) string { return strings.TrimPrefix(attach.SourceName("x_"+name), "x_") }

func singular(name string) string {
	if stem, ok := strings.CutSuffix(name, "ies"); ok {
		return stem + "y"
	}
	return strings.TrimSuffix(name, "s")
}

func unquoted(name string) string { return strings.ReplaceAll(name, `"`, "") }

func literal(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
