package attach

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// behindSQL lists the tables whose weir_xact the view of a source reads, and no other source does.
const behindSQL = `
SELECT DISTINCT format('%I.%I', n.nspname, c.relname)
  FROM pg_rewrite w
  JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid AND d.refclassid = 'pg_class'::regclass
  JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid AND a.attname = 'weir_xact'
  JOIN pg_class c ON c.oid = d.refobjid AND c.relkind IN ('r', 'p')
  JOIN pg_namespace n ON n.oid = c.relnamespace
 WHERE w.ev_class = to_regclass($1)
   AND NOT EXISTS (SELECT FROM weir.views o WHERE o.mark = 'weir_xact' AND 'weir.' || o.view <> $1 AND c.oid = ANY (o.tables))
 ORDER BY 1`

// problemSQL says which rows a detachment would lose. Missing triggers alone are no reason to keep a table attached.
const problemSQL = `SELECT coalesce(problem, '') FROM weir.view_state($1)`

// followedSQL returns the table that has the triggers of an entry of usage.tables. Any role and schema can run it.
const followedSQL = `
SELECT coalesce(min(tgrelid)::regclass::text, $1)
  FROM pg_proc p LEFT JOIN pg_trigger ON tgfoid = p.oid
 WHERE pronamespace = to_regnamespace('weir') AND proname = 'table_' || $1
 GROUP BY p.oid`

const unreadableSQL = `SELECT EXISTS (SELECT FROM weir.waiting_usage WHERE source = $1 AND reason = 'unreadable')`

// unfollowSQL applies the followed tables that the database has, except one.
const unfollowSQL = `SELECT weir.configure(jsonb_build_object('tables', coalesce(jsonb_object_agg(source, meters), '{}')), true)
  FROM (SELECT source, jsonb_object_agg(meter, mapping) AS meters
          FROM weir.followed_meters WHERE source <> %s GROUP BY source) others;`

// Detach returns the steps that end the counting of a source. Between the first and the last one a relay has to count
// what is left, unless that may be lost.
func Detach(ctx context.Context, db Queryer, source string, loseUncounted bool) (*Plan, error) {
	if !word.MatchString(source) {
		return nil, fmt.Errorf("%s isn't a valid name of a source: weir usage status lists the sources", source)
	}
	view := "weir.source_" + source
	step := "look at " + view
	followed, err := fetch.Values[string](ctx, db, step, followedSQL, source)
	if err != nil {
		return nil, err
	}
	if len(followed) > 0 {
		unread, err := fetch.Value[bool](ctx, db, step, unreadableSQL, source)
		if unread && !loseUncounted {
			return nil, fmt.Errorf("the SQL in usage.tables fails for some rows of %s, so they aren't billed yet. Run weir "+
				"doctor for the fix, or add --lose-uncounted to give those rows up", source)
		}
		sql := transaction("SET TRANSACTION ISOLATION LEVEL READ COMMITTED;", fmt.Sprintf(unfollowSQL, quoted(source)))
		return &Plan{Source: source, Table: followed[0], Steps: []string{sql}}, err
	}
	gone, err := fetch.Value[bool](ctx, db, step, `
SELECT to_regclass($1) IS NULL AND EXISTS (SELECT FROM weir.cursors WHERE source = $2 AND since IS NOT NULL)`,
		view, source)
	if err != nil {
		return nil, err
	}
	if gone && !loseUncounted {
		return nil, fmt.Errorf("the view %s is gone, so its last rows can't be counted: create it again, or add "+
			"--lose-uncounted to give those rows up", view)
	}
	problem, err := fetch.Value[string](ctx, db, step, problemSQL, "source_"+source)
	if err != nil {
		return nil, err
	}
	if problem != "" && !loseUncounted {
		return nil, fmt.Errorf("%s: %s. To detach anyway, and give up the uncounted rows, add --lose-uncounted", view, problem)
	}
	tables, err := fetch.Values[string](ctx, db, step, behindSQL, view)
	if err != nil {
		return nil, err
	}
	p := &Plan{Source: source, Table: view}
	unguard := "SELECT weir.unguard(" + quoted("source_"+source) + ");"
	last := []string{unguard, fmt.Sprintf("SELECT weir.detach_usage(%s, lose_uncounted => %t);", quoted(source), loseUncounted), "DROP VIEW IF EXISTS " + view + ";"}
	for _, name := range tables {
		t, err := look(ctx, db, name)
		if err != nil {
			return nil, err
		}
		p.Table, p.Lacks = t.name, t.lacks
		if t.filled {
			p.Steps = append(p.Steps, transaction(unguard, "ALTER TABLE "+name+" ALTER COLUMN weir_xact SET DEFAULT '0';"))
		}
		last = append(last, "ALTER TABLE "+name+" DROP COLUMN weir_xact;")
	}
	p.Steps = append(p.Steps, transaction(last...))
	return p, nil
}
