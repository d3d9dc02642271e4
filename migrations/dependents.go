package migrations

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// dependentsSQL finds the user's objects that would make a missing migration fail, and the objects that depend on
// those, in an order in which they can be dropped. 0004_producers.sql replaces the keys of weir.outbox;
// 0007_collation.sql replaces the key of weir.inbox, and changes the collation of columns. The catalog says what is left
// to do, so the result is also right after an interrupted migration.
const dependentsSQL = `
WITH RECURSIVE columns AS (
    SELECT a.attrelid, a.attnum
      FROM (VALUES ('deliveries', '{exporter,source,order_key}'::name[]), ('inbox', '{consumer,message_id}'),
                   ('checkpoints', '{slot}'), ('reconcilers', '{exporter}'), ('suspects', '{exporter}'),
                   ('proofs', '{preview}'), ('polls', '{exporter,meter}'), ('drifts', '{exporter,mode,meter,customer,side}'),
                   ('buckets', '{exporter,mode,meter,customer}'), ('awaiting', '{exporter,mode,meter,customer}')) t (name, columns)
      JOIN pg_class c ON c.relname = t.name AND c.relnamespace = to_regnamespace('weir')
      JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname = ANY (t.columns) AND a.attcollation <> '"C"'::regcollation
), keys AS (
    SELECT k.oid, k.conindid
      FROM pg_constraint k
     WHERE k.connamespace = to_regnamespace('weir')
       AND (k.conname = 'outbox_identity_key'
            OR k.conname = 'outbox_pkey' AND cardinality(k.conkey) = 1
            OR k.conname = 'inbox_pkey' AND k.conrelid IN (SELECT attrelid FROM columns))
), uses AS NOT MATERIALIZED ( -- a view depends on other objects through its rule
    SELECT CASE WHEN r.oid IS NULL THEN d.classid ELSE 'pg_class'::regclass END AS class, coalesce(r.ev_class, d.objid) AS id,
           d.objsubid AS part, d.refclassid, d.refobjid, d.refobjsubid
      FROM pg_depend d
      LEFT JOIN pg_rewrite r ON d.classid = 'pg_rewrite'::regclass AND r.oid = d.objid AND r.rulename = '_RETURN'
     WHERE d.deptype = 'n' OR d.classid = 'pg_publication_rel'::regclass
), found (class, id, part, depth) AS (
    SELECT class, id, part, 0
      FROM uses
     WHERE refclassid = 'pg_class'::regclass AND refobjid IN (SELECT conindid FROM keys)
        OR refclassid = 'pg_constraint'::regclass AND refobjid IN (SELECT oid FROM keys)
        OR refclassid = 'pg_class'::regclass AND (refobjid, refobjsubid) IN (SELECT attrelid, attnum FROM columns)
           AND class <> 'pg_constraint'::regclass -- Postgres rebuilds these
        OR refclassid = 'pg_type'::regclass AND part > 0 -- a table's column that holds whole rows
           AND refobjid IN (SELECT reltype FROM pg_class WHERE oid IN (SELECT attrelid FROM columns))
           AND id IN (SELECT oid FROM pg_class WHERE relkind IN ('r', 'p'))
     UNION
    SELECT u.class, u.id, u.part, f.depth + 1
      FROM found f
      JOIN uses u ON u.refclassid = f.class AND u.refobjid = f.id
                  OR f.class = 'pg_class'::regclass AND u.refclassid = 'pg_type'::regclass
                     AND u.refobjid = (SELECT reltype FROM pg_class WHERE oid = f.id)
     WHERE (u.class, u.id) <> (f.class, f.id) AND f.part = 0 AND f.depth < 100
       AND (f.class, f.id) <> ('pg_class'::regclass, coalesce(to_regclass('weir.items'), 0))
)
SELECT o.type, o.identity,
       coalesce((SELECT format('ALTER TABLE %s DROP CONSTRAINT %I, ADD CONSTRAINT %2$I %s;', k.conrelid::regclass, k.conname,
                               replace(pg_get_constraintdef(k.oid), ' REFERENCES weir.outbox(id)', ' REFERENCES weir.deliveries(id)'))
                   FROM pg_constraint k
                  WHERE f.class = 'pg_constraint'::regclass AND k.oid = f.id
                    AND strpos(pg_get_constraintdef(k.oid), ' REFERENCES weir.outbox(id)') > 0), '')
  FROM (SELECT class, id, part, max(depth) AS depth FROM found GROUP BY class, id, part) f,
       pg_identify_object(f.class, f.id, f.part) o
 WHERE o.identity NOT IN ('weir.items', 'transition on weir.deliveries', 'weir.deliveries in publication weir')
   AND NOT EXISTS (SELECT FROM pg_constraint k WHERE f.class = 'pg_constraint'::regclass AND k.oid = f.id AND k.conparentid <> 0)
 ORDER BY f.depth DESC, o.identity`

// refuseDependents returns an error that names each object of the user's that would stop a migration, and the fix. weir
// doesn't drop such objects itself: a migration that failed later would leave the user without them.
func refuseDependents(ctx context.Context, db Queryer) error {
	all, err := fetch.Structs[dependent](ctx, db, "look for objects that depend on weir's tables", dependentsSQL)
	if len(all) == 0 {
		return err
	}
	var moves, views, drops, others []string
	for _, d := range all {
		switch {
		case d.Move != "":
			moves = append(moves, d.Move)
		case d.Kind == "view" || d.Kind == "materialized view":
			views = append(views, "--table="+sanitize.Argument(d.Name))
			drops = append(drops, "DROP "+strings.ToUpper(d.Kind)+" "+d.Name+";")
		default:
			others = append(others, d.Kind+" "+d.Name)
		}
	}
	text := "nothing was changed, because objects of yours depend on keys or columns that the migrations change."
	section := func(lines []string, heading string) {
		if len(lines) > 0 {
			text += "\n" + heading + "\n  " + strings.Join(lines, "\n  ")
		}
	}
	section(moves, "Point these foreign keys at weir.deliveries, which has one row with the same id for each item:")
	section(others, "Save the definitions of these objects and drop them. Create them again after the migration, except for "+
		"foreign keys to weir.outbox, which must refer to weir.deliveries (id):")
	if len(drops) > 0 {
		section([]string{"pg_dump --file=views.sql " + strings.Join(views, " ") + ` "$WEIR_DATABASE_URL"`},
			"Save these views with their owners and grants. After the migration, restore them with psql --file=views.sql:")
		section(drops, "Drop the saved views:")
	}
	return fmt.Errorf("%s\nThen run weir migrate up again", text)
}

// dependent is a row of dependentsSQL.
type dependent struct {
	Kind, Name string
	Move       string // the statement that repoints a foreign key
}
