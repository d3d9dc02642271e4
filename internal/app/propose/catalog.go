package propose

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/attach"
)

// catalog is the application's tables.
type catalog struct {
	db     *connect.Pool
	tables []*table
}

type table struct {
	Name        string
	SQL         string // quoted, with its schema
	Partitioned bool
	Parts       string  // an array of its OID and those of its partitions
	Rows        float64 // by the statistics, until the survey knows better
	Inserts     float64 // by the statistics, which may be missing
	Updates     float64
	Keys        [][]string // the columns of each unique key
	Columns     []*column

	words        string  // of its name
	share        float64 // of its pages that a sample reads; 0 before the first
	unread       error   // why there is no sample
	sampled      float64 // rows that the survey has read
	changedLater float64 // those of them that changed over an hour after their creation
}

type column struct {
	Name, SQL string
	Kind      string   // number, text, uuid, json, jsonb, boolean, date, timestamp, timestamptz or other
	Labels    []string // of an enum
	Nullable  bool
	Primary   bool      // it is the whole primary key
	Unique    bool      // no two rows have the same value
	Foreign   [2]string // the SQL of the table and the column that its foreign key names

	words  string // of its name
	table  *table
	refers *column // by a foreign key, or else by its name

	filled   float64 // sampled rows in which it isn't NULL
	negative float64 // and those in which it is below 0
	greatest float64 // of the sampled numbers, or of the times in seconds since 1970
}

// catalogSQL locks none of the application's tables. The columns of a key's expressions are only in pg_depend.
const catalogSQL = `
WITH RECURSIVE parts (root, part) AS (
    SELECT oid, oid FROM pg_class WHERE relkind IN ('r', 'p') AND NOT relispartition
     UNION
    SELECT root, inhrelid FROM parts JOIN pg_inherits ON inhparent = part
), totals AS (
    SELECT root, array_agg(part)::text AS parts,
           sum(CASE relkind WHEN 'r' THEN greatest(reltuples, pg_stat_get_live_tuples(part)) ELSE 0 END) AS live,
           sum(pg_stat_get_tuples_inserted(part)) AS inserts, sum(pg_stat_get_tuples_updated(part)) AS updates
      FROM parts
      JOIN pg_class ON oid = part
     GROUP BY root
)
SELECT c.relname::text, c.oid::regclass::text, c.relkind = 'p', parts, live::float8, inserts::float8, updates::float8,
       (SELECT jsonb_agg(ARRAY(
                   SELECT attname FROM pg_attribute
                    WHERE attrelid = indrelid AND attnum > 0
                      AND (attnum = ANY (indkey[:indnkeyatts - 1]) OR indexprs IS NOT NULL AND attnum IN (
                              SELECT refobjsubid FROM pg_depend
                               WHERE classid = 'pg_class'::regclass AND objid = indexrelid AND refobjid = indrelid))))
          FROM pg_index
         WHERE indrelid = c.oid AND indisunique AND indisvalid AND indpred IS NULL),
       jsonb_agg(jsonb_build_object(
           'name', attname, 'sql', quote_ident(attname), 'nullable', NOT attnotnull,
           'kind', CASE WHEN typcategory = 'N' AND typname !~ '^(oid$|reg)' THEN 'number'
                        WHEN typcategory IN ('S', 'E') THEN 'text'
                        WHEN typcategory = 'B' THEN 'boolean'
                        WHEN typname IN ('uuid', 'json', 'jsonb', 'date', 'timestamp', 'timestamptz') THEN typname
                        ELSE 'other' END,
           'labels', ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY 1),
           'primary', key.is_primary, 'unique', key.is_primary IS NOT NULL,
           'foreign', (SELECT ARRAY[confrelid::regclass::text, quote_ident(f.attname)]
                         FROM pg_constraint
                         JOIN pg_attribute f ON f.attrelid = confrelid AND f.attnum = confkey[1]
                        WHERE conrelid = c.oid AND conkey = ARRAY[a.attnum] AND conparentid = 0
                        LIMIT 1)) ORDER BY attnum)
  FROM pg_class c
  JOIN totals ON root = c.oid
  JOIN pg_namespace n ON n.oid = c.relnamespace
  JOIN pg_attribute a ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
  JOIN pg_type t ON t.oid = atttypid
 CROSS JOIN LATERAL (SELECT bool_or(indisprimary) FROM pg_index
                      WHERE indrelid = c.oid AND indisunique AND indnkeyatts = 1 AND indkey[0] = attnum
                        AND indpred IS NULL) key (is_primary)
 WHERE nspname !~ '^(pg_|_timescaledb_|information_schema$|weir$|weir_citus$)'
 GROUP BY c.oid, c.relname, c.relkind, parts, live, inserts, updates, nspname
 ORDER BY nspname <> 'public', length(c.relname), 2`

func readCatalog(ctx context.Context, db *connect.Pool) (catalog, error) {
	tables, err := fetch.Structs[table](ctx, db, "list the database's tables", catalogSQL)
	c := catalog{db: db}
	named := map[string][]*table{} // by each ending of their names: Django's app_account is an account
	bySQL := map[string]*table{}
	for _, t := range tables {
		t.words = words(t.Name)
		bySQL[t.SQL] = &t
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
			col.words = words(col.Name)
			if col.Foreign[0] != "" {
				col.refers = bySQL[col.Foreign[0]].column(col.Foreign[1])
			} else {
				col.refers = col.keyByName(named)
			}
		}
	}
	return c, err
}

// keyByName returns the key that a column such as team_id refers to without a foreign key, or nil.
func (c *column) keyByName(named map[string][]*table) *column {
	stem, isID := strings.CutSuffix(c.words, "_id")
	alike := named[strings.ReplaceAll(stem, "_", "")]
	if stem == "org" {
		alike = slices.Concat(alike, named["organization"], named["organisation"])
	}
	if !isID || len(alike) == 0 || alike[0] == c.table {
		return nil
	}
	namesake := first(alike[0].Columns, func(k *column) bool {
		return k.Name == c.Name && k.Unique && k.Kind == c.Kind
	})
	if key := cmp.Or(namesake, alike[0].key()); key != nil && key.Kind == c.Kind {
		return key
	}
	return nil
}

func (c *column) isTime() bool { return c.Kind == "date" || strings.HasPrefix(c.Kind, "timestamp") }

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

// sqlOf returns the SQL of what a flag gives: a column's name, or SQL already.
func (t *table) sqlOf(given string) string { return cmp.Or(t.column(given), &column{SQL: given}).SQL }

// noun returns what a table's name says of its rows.
func (t *table) noun() string { return strings.TrimSuffix(t.words, "_table") }

func (t *table) key() *column { return first(t.Columns, func(c *column) bool { return c.Primary }) }

// matching returns the columns whose names match, and whose kinds begin with kind.
func (t *table) matching(kind string, name *regexp.Regexp) []*column {
	return slices.DeleteFunc(slices.Clone(t.Columns), func(c *column) bool {
		return !strings.HasPrefix(c.Kind, kind) || !name.MatchString(c.words)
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
	if stem, ok := strings.CutSuffix(name, "xes"); ok {
		return stem + "x"
	}
	return strings.TrimSuffix(name, "s")
}

func unquoted(name string) string { return strings.ReplaceAll(name, `"`, "") }

func literal(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
