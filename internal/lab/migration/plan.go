package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/lab/migration/schemafile"
)

// phases is the order of the steps, as far as their dependencies allow. WHAT RUNNING PROGRAMS CALL
// COMES LAST, so that it finds its columns and indexes, and changes in one transaction.
var phases = []string{"table", "alter", "column", "index", "constraint", "function", "view", "trigger"}

// plan returns a step for each object that is new or changed, or all that it refuses.
func plan(from, to schema) (steps []step, refused error) {
	gone := map[string]bool{} // tables, whose parts need no message of their own
	for _, o := range from.objects {
		if _, kept := to.byKey[key(o)]; !kept && !gone[o.File] {
			gone[o.File] = o.Kind == "table"
			refused = errors.Join(refused, fmt.Errorf("%s is removed or renamed. If it is released, keep it beside "+
				"its successor, or write the DROP or RENAME by hand. Otherwise edit the migration that adds it", key(o)))
		}
	}
	objects := slices.Clone(to.objects)
	slices.SortStableFunc(objects, func(a, b schemafile.Object) int {
		return slices.Index(phases, a.Kind) - slices.Index(phases, b.Kind)
	})
	for _, o := range objects {
		old, exists := from.byKey[key(o)]
		if exists && old.SQL == o.SQL {
			continue
		}
		s, err := change{Object: o, old: old, exists: exists, from: from, to: to}.step()
		if err != nil {
			refused = errors.Join(refused, fmt.Errorf("%s: %w", key(o), err))
		} else if len(s.up) > 0 {
			steps = append(steps, s)
		}
	}
	return steps, refused
}

// change is an object as the files have it.
type change struct {
	schemafile.Object
	old      schemafile.Object
	exists   bool // the migrations create it, as old
	from, to schema
}

var (
	replaceable = regexp.MustCompile(`(?m)^CREATE (VIEW|TRIGGER) `)
	creation    = regexp.MustCompile(`(?m)^CREATE (UNLOGGED |UNIQUE )?(TABLE|INDEX) `)
)

func orReplace(sql string) string   { return replaceable.ReplaceAllString(sql, "CREATE OR REPLACE $1 ") }
func ifNotExists(sql string) string { return creation.ReplaceAllString(sql, "${0}IF NOT EXISTS ") }

func (c change) step() (step, error) {
	switch {
	case c.Kind == "function":
		return c.function(), nil
	case c.Kind == "view":
		return c.view()
	case c.Kind == "trigger":
		return c.trigger(), nil
	case c.Kind == "publication":
		return step{}, errors.New("write ALTER PUBLICATION by hand, and change migrations/publication.go too")
	case len(c.from.createTable(c.File)) == 0:
		return c.ofNewTable(), nil
	case c.Kind == "column":
		return c.column()
	case c.Kind == "index":
		return c.index(c.SQL)
	case c.Kind == "constraint":
		return c.constraint()
	}
	return step{}, errors.New("write this ALTER TABLE by hand, in a form that doesn't rewrite the table")
}

func (c change) function() step {
	if c.exists {
		return brief(c.to.text(c.Object), c.old.SQL)
	}
	revoke := "\nREVOKE ALL ON ROUTINE " + c.Detail + " FROM PUBLIC;"
	return brief(c.to.text(c.Object)+revoke, "DROP ROUTINE IF EXISTS "+c.Detail+";")
}

// narrowViewSQL replaces the view %[1]s by %[2]s, which has fewer columns, and keeps its grants.
const narrowViewSQL = `DO $view$
DECLARE
    grants text := (SELECT string_agg(format('GRANT %%s ON weir.%[1]s TO %%s', privilege_type,
                                             coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')), ';')
                      FROM pg_class, aclexplode(relacl)
                     WHERE oid = 'weir.%[1]s'::regclass);
BEGIN
    DROP VIEW weir.%[1]s;
    %[2]s
    EXECUTE coalesce(grants, '');
END
$view$;`

func (c change) view() (step, error) {
	up := orReplace(c.to.text(c.Object))
	switch {
	case c.SQL == "":
		return step{}, errors.New("begin a line with CREATE VIEW weir.NAME, and end the last one with a semicolon")
	case !c.exists:
		return brief(up, "DROP VIEW IF EXISTS weir."+c.Name+";"), nil
	case c.Detail != c.old.Detail:
		return brief(up, fmt.Sprintf(narrowViewSQL, c.Name, c.old.SQL)), nil
	}
	return brief(up, orReplace(c.old.SQL)), nil
}

func (c change) trigger() step {
	if c.exists {
		return brief(orReplace(c.SQL), orReplace(c.old.SQL))
	}
	_, name, _ := strings.Cut(c.Name, ".")
	return brief(orReplace(c.SQL), fmt.Sprintf("DROP TRIGGER IF EXISTS %s ON %s;", name, table(c.Object)))
}

// ofNewTable needs no care for locks, since the table is empty.
func (c change) ofNewTable() step {
	whole := c.to.createTable(c.File)
	switch {
	case c.Object == whole[0]:
		return brief(ifNotExists(c.to.text(whole...)), "DROP TABLE IF EXISTS "+table(c.Object)+";")
	case slices.Contains(whole, c.Object):
		return step{}
	case c.Kind == "constraint":
		return step{up: c.validated(c.SQL), down: []statement{c.dropConstraint()}}
	case c.Kind == "index":
		return brief(ifNotExists(c.to.text(c.Object)), "DROP INDEX IF EXISTS weir."+c.Name+";")
	}
	return step{up: []statement{{sql: ifNotExists(c.to.text(c.Object))}}}
}

func (c change) alter(format string, args ...any) string {
	return "ALTER TABLE " + table(c.Object) + " " + fmt.Sprintf(format, args...) + ";"
}

func (c change) column() (step, error) {
	_, name, _ := strings.Cut(c.Name, ".")
	kind, value, hasDefault := strings.Cut(c.SQL, " DEFAULT ")
	oldKind, oldValue, hadDefault := strings.Cut(c.old.SQL, " DEFAULT ")
	switch {
	case c.exists && (kind != oldKind || !hasDefault):
		return step{}, fmt.Errorf("changes from %s to %s. For another type, add a column and fill it in batches. "+
			"Otherwise write ALTER COLUMN by hand, and validate a CHECK before SET NOT NULL", c.old.SQL, c.SQL)
	case c.exists:
		down := c.alter("ALTER COLUMN %s DROP DEFAULT", name)
		if hadDefault {
			down = c.alter("ALTER COLUMN %s SET DEFAULT %s", name, oldValue)
		}
		return brief(c.alter("ALTER COLUMN %s SET DEFAULT %s", name, value), down), nil
	case strings.HasSuffix(kind, " NOT NULL") && !hasDefault:
		return step{}, errors.New("existing rows have no value: give it a default, or allow NULL and fill it by hand")
	}
	return brief(c.alter("ADD COLUMN IF NOT EXISTS %s %s", name, c.SQL), c.alter("DROP COLUMN IF EXISTS %s", name)), nil
}

func (c change) index(create string) (step, error) {
	whole := c.from.createTable(c.File)
	switch {
	case c.exists:
		return step{}, errors.New("its index changes. By hand, CREATE INDEX CONCURRENTLY under another name, " +
			"and then drop the old one and rename the new one in one transaction")
	case strings.Contains(whole[len(whole)-1].SQL, "PARTITION BY"):
		return step{}, errors.New("the table is partitioned. By hand, CREATE INDEX ON ONLY the table, " +
			"and then build each partition's index concurrently and attach it")
	}
	// An interrupted build leaves an invalid index, which IF NOT EXISTS would accept.
	drop := statement{sql: "DROP INDEX CONCURRENTLY IF EXISTS weir." + c.Name + ";", alone: true}
	build := statement{sql: creation.ReplaceAllString(create, "${0}CONCURRENTLY "), alone: true}
	return step{up: []statement{drop, build}, down: []statement{drop}}, nil
}

func (c change) constraint() (step, error) {
	drop := []statement{c.dropConstraint()}
	if c.Detail == "" && c.old.Detail == "" { // a check or a foreign key
		if c.exists {
			return step{up: c.validated(c.SQL), down: c.validated(c.old.SQL)}, nil
		}
		return step{up: c.validated(c.SQL), down: drop}, nil
	}
	kind := strings.Fields(c.SQL)[2]
	switch kind {
	case "EXCLUDE":
		return step{}, errors.New("building it keeps writers out: write ADD CONSTRAINT by hand if the table is small")
	case "PRIMARY":
		kind += " KEY"
	}
	index, err := c.index(c.Detail + ";")
	adopt := statement{sql: c.alter("ADD CONSTRAINT %[1]s %[2]s USING INDEX %[1]s", c.Name, kind)}
	return step{up: append(slices.Concat(drop, index.up), adopt), down: drop}, err
}

func (c change) dropConstraint() statement {
	return statement{sql: c.alter("DROP CONSTRAINT IF EXISTS %s", c.Name)}
}

// validated adds or replaces a constraint, and reads the table only after the exclusive lock has ended.
func (c change) validated(constraint string) []statement {
	constraint, notValid := strings.CutSuffix(constraint, " NOT VALID")
	add := statement{sql: c.alter("DROP CONSTRAINT IF EXISTS %s,\n    ADD %s NOT VALID", c.Name, constraint)}
	if notValid {
		return []statement{add}
	}
	return []statement{add, {sql: c.alter("VALIDATE CONSTRAINT %s", c.Name), alone: true}}
}
