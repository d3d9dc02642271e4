package attach

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Plan is what is left to do. Each step is SQL that can be run by itself, and repeated if it fails.
type Plan struct {
	Source string   `json:"source"`
	Table  string   `json:"table"`
	Steps  []string `json:"steps"`
	// Lacks says which privileges the role needs besides its own to run the steps.
	Lacks []string `json:"lacks"`
	Done  bool     `json:"done"` // by Apply
}

// lockTimeout limits how long a step waits for a lock, since the application's statements queue up behind it.
const lockTimeout = "2s"

// transaction returns statements as one step.
func transaction(statements ...string) string {
	return "BEGIN;\nSET LOCAL lock_timeout = '" + lockTimeout + "';\n" + strings.Join(statements, "\n") + "\nCOMMIT;"
}

// Options say what the rows of a table mean, and which of them count.
type Options struct {
	// Source names the source. Defaults to the table's name.
	Source string
	// Mapping has the SQL of columns of weir.usage that the table lacks, by their names, and dimensions.NAME.
	Mapping map[string]string
	// Meters has the SQL of each meter's value, in place of the Mapping's meter and value. NULL is no usage. Meters
	// that the table has already stay as they are.
	Meters map[string]string
	// Where is a condition that a row has to meet when weir reads it. "": every row counts.
	Where string
	// Final is a condition on the table's columns. A row counts when it first holds. "": when the row is inserted, unless
	// the source has a condition already.
	Final string
	// Since has the rows from before the attachment count too whose at isn't earlier. Zero: none of them counts.
	Since time.Time
	// NoTriggers leaves the table without weir's triggers. Rows that are copied, changed or deleted early then go unnoticed.
	NoTriggers bool
	// TimeZone is the zone of a time that has none, such as America/Los_Angeles. It may be "" only if the
	// column's default names UTC.
	TimeZone string
	// AllowPublished adds weir_xact to a table even if a publication sends it to subscribers.
	AllowPublished bool
	// Unique names the meters that count keys. A new source is refused if it gives one of them no key.
	Unique []string
}

// Check returns an error if the options' SQL doesn't fit a table.
func Check(ctx context.Context, db Queryer, name string, o Options) error {
	t, err := look(ctx, db, name)
	if err == nil {
		_, _, err = t.viewSQL(ctx, o)
	}
	return err
}

// With returns the steps that make a table or view a source. If the source exists, they restore what it lacks, and its
// cursor stays where it is.
func With(ctx context.Context, db Queryer, name string, o Options) (*Plan, error) {
	t, err := look(ctx, db, name)
	if err != nil {
		return nil, err
	}
	if len(o.Meters) > 0 { // the source's name is no meter's
		o.Source = cmp.Or(o.Source, SourceName(t.plain))
	}
	o.Source = cmp.Or(o.Source, t.plain)
	if o, err = t.withNewMeters(ctx, o); err != nil {
		return nil, err
	}
	source := o.Source
	others := slices.DeleteFunc(slices.Clone(t.attached), func(s string) bool { return s == source })
	switch {
	case !word.MatchString(source) || source == "usage":
		return nil, fmt.Errorf("%s can't name a source: choose a name of up to 50 small letters, digits and _", source)
	case t.followed:
		return nil, fmt.Errorf("%s is in usage.tables, so its rows would count twice: add the meter there", t.name)
	case t.citus:
		return nil, fmt.Errorf("%s can't be attached, since Citus manages it and its rows are on other servers: call weir_citus.record_usage where you write them, as examples/citus/README.md shows", t.name)
	case !slices.Contains([]string{"r", "p", "v"}, t.kind):
		return nil, fmt.Errorf("%s is neither a table nor a view", t.name)
	case t.kind == "v" && !t.column:
		return nil, fmt.Errorf("%s is a view without weir_xact: add this column to its table and to the view, or attach the table", t.name)
	case t.kind == "v" && !o.Since.IsZero():
		return nil, fmt.Errorf("%s is a view, so --since can't mark its rows: to bill earlier rows, set their weir_xact to "+
			"DEFAULT in the view's table", t.name)
	}
	var was existing
	if t.installed && len(t.lacks) == 0 { // the last step checks the name too, but by then the table is changed
		if was, err = t.lookUp(ctx, source, o); err != nil {
			return nil, err
		}
	} else { // the plan is for another role, and this one may not even read the cursors
		_ = db.QueryRow(ctx, `SELECT EXISTS (SELECT FROM weir.cursors WHERE source = $1)`, source).Scan(&was.cursor)
	}
	if t.kind != "v" {
		if o.Final, err = t.condition(ctx, "--final", o.Final); err != nil {
			return nil, err
		}
	}
	if len(others) > 0 {
		if !o.Since.IsZero() {
			return nil, t.sharedMarks(others[0])
		}
		if o.Final, err = t.sharedFinal(ctx, others[0], o.Final); err != nil {
			return nil, err
		}
	}
	p := &Plan{Source: source, Table: t.name, Lacks: t.lacks}
	var last []string
	if t.kind != "v" {
		if !t.column {
			step, err := t.addMark(ctx, o.AllowPublished)
			if err != nil {
				return nil, err
			}
			p.Steps = append(p.Steps, step)
		}
		indexes, err := t.indexes(ctx)
		if err != nil {
			return nil, err
		}
		p.Steps = append(p.Steps, indexes...)
		if !t.filled {
			last = append(last, "ALTER TABLE "+t.name+" ALTER COLUMN weir_xact SET DEFAULT pg_current_xact_id();")
		}
	}
	view := "weir.source_" + source
	exists := slices.Contains(t.attached, source)
	mapped := len(o.Mapping)+len(o.Meters) > 0 || o.Where != ""
	var query, at string
	if !exists || mapped || !o.Since.IsZero() {
		if query, at, err = t.viewSQL(ctx, o); err != nil {
			return nil, err
		}
	}
	if !was.cursor && len(others) > 0 && len(o.Meters) == 0 {
		if err := t.refuseRepeat(ctx, o, query); err != nil {
			return nil, err
		}
	}
	if !exists { // a view that reads the table stays: its owner may have changed it
		create := "CREATE VIEW "
		if was.view {
			create = "CREATE OR REPLACE VIEW "
		}
		last = append(last, create+view+" AS\n"+query+";")
	} else if mapped || o.TimeZone != "" {
		p.Steps = append([]string{"-- " + view + " stays as it is. To change the mapping, use CREATE OR REPLACE VIEW."}, p.Steps...)
	}
	readers, err := fetch.Values[string](ctx, db, "list the roles that may read weir.usage", readersSQL)
	if err != nil {
		return nil, err
	}
	if len(readers) > 0 {
		last = append(last, "GRANT SELECT ON "+view+" TO "+strings.Join(readers, ", ")+";")
	}
	if !was.cursor {
		last = append(last, "SELECT weir.attach_usage("+quoted(source)+");")
	}
	// weir.attach_usage closes only a view that belongs to the schema's owner.
	last = append(last, "SELECT weir.close_view("+quoted("source_"+source)+");")
	guard := "guard(" + quoted("source_"+source)
	switch {
	case o.NoTriggers && cmp.Or(o.Final, was.final) != "":
		return nil, fmt.Errorf("%s has a condition for final rows, which needs triggers: leave out --no-triggers", source)
	case o.NoTriggers:
		guard = "un" + guard
	case o.Final != "":
		guard += ", final => " + quoted(o.Final)
	}
	p.Steps = append(p.Steps, transaction(append(last, "SELECT weir."+guard+");")...))
	if !o.Since.IsZero() {
		p.Steps = append(p.Steps, backfill(t, source, at, cmp.Or(o.Final, was.final, "true"), o.Since))
	}
	return p, nil
}

// readersSQL lists the roles that may read weir.usage: those of relays and of people, and the schema's owner, as whom
// weir.usage_so_far() reads.
const readersSQL = `
SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
  FROM pg_class c
 CROSS JOIN LATERAL aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
 WHERE c.oid = to_regclass('weir.usage')
   AND a.privilege_type = 'SELECT'
   AND (a.grantee <> c.relowner OR pg_get_userbyid(c.relowner) <> current_user)
 ORDER BY 1`

// indexesSQL lists a table and its partitions, from the top down: the name of the index for cuts and of the parent's,
// whether it exists and is valid, and whether the parent's is valid. A renamed table keeps its index's name.
const indexesSQL = `
WITH tree AS (
    SELECT relid, parentrelid, isleaf, level FROM pg_partition_tree(to_regclass($1)) WHERE level IS NOT NULL
     UNION ALL
    SELECT to_regclass($1), NULL, true, 0 WHERE NOT EXISTS (SELECT FROM pg_partition_tree(to_regclass($1)))
), named AS (
    SELECT t.*, format('%I.%I', n.nspname, c.relname) AS name, i.index, format('%I.%I', n.nspname, i.index) AS path
      FROM tree t
      JOIN pg_class c ON c.oid = t.relid
      JOIN pg_namespace n ON n.oid = c.relnamespace
     CROSS JOIN LATERAL (
           SELECT coalesce(
                  (SELECT min(x.relname::text)
                     FROM pg_index i
                     JOIN pg_class x ON x.oid = i.indexrelid
                     JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = i.indkey[0] AND a.attname = 'weir_xact'
                    WHERE i.indrelid = c.oid AND i.indnatts = 1 AND i.indpred IS NULL),
                  CASE WHEN octet_length(c.relname) <= 49 AND to_regclass(format('%I.%I', n.nspname, c.relname || '_weir_xact_idx')) IS NULL
                       THEN c.relname || '_weir_xact_idx' ELSE 'weir_xact_' || c.oid || '_idx' END) AS index) i
)
SELECT t.name, t.isleaf, quote_ident(t.index), t.path, coalesce(p.path, ''),
       i.indexrelid IS NOT NULL, coalesce(i.indisvalid, false), coalesce(above.indisvalid, false)
  FROM named t
  LEFT JOIN named p ON p.relid = t.parentrelid
  LEFT JOIN pg_index above ON above.indexrelid = to_regclass(p.path)
  LEFT JOIN pg_index i ON i.indrelid = t.relid AND i.indexrelid = to_regclass(t.path)
 ORDER BY t.level, t.name`

// indexes returns the steps that make the indexes by which cuts find new rows.
func (t table) indexes(ctx context.Context) (steps []string, err error) {
	rows := fetch.Rows(ctx, t.db, "read the indexes of "+t.name, indexesSQL, t.name)
	var on, index, path, parent string
	var leaf, exists, valid, complete bool
	var joins []string
	err = rows.Each([]any{&on, &leaf, &index, &path, &parent, &exists, &valid, &complete}, func() error {
		const what = " (weir_xact);"
		switch {
		case valid:
		case !leaf && !exists:
			steps = append(steps, "CREATE INDEX "+index+" ON ONLY "+on+what)
		case leaf && exists:
			steps = append(steps, "DROP INDEX CONCURRENTLY "+path+";")
			fallthrough
		case leaf:
			steps = append(steps, "CREATE INDEX CONCURRENTLY "+index+" ON "+on+what)
		}
		if parent != "" && !complete {
			joins = append(joins, "ALTER INDEX "+parent+" ATTACH PARTITION "+path+";")
		}
		return nil
	})
	slices.Reverse(joins) // an index is complete once those below it are
	return append(steps, joins...), err
}
