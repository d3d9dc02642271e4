package migrations

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	_ "embed" // schema.json
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Part is one object of the schema, or one property of it.
type Part struct {
	// Name is what is compared: kind, name, and text that every version of Postgres writes the same way.
	Name string `json:"name"`
	// Statement creates a part of a table. It is "" for a function, view or trigger, which Up restores.
	Statement string `json:"statement"`
}

// OfTable reports whether the part is a table or belongs to one, so that only a person can restore it.
func (p Part) OfTable() bool { return p.Statement != "" }

// Optional reports whether weir works without the part. The relay holds the items that weir.vet would refuse earlier.
// ALWAYS matters only in a session that acts as a replica, and a restore with --disable-triggers loses it.
func (p Part) Optional() bool {
	return strings.HasPrefix(p.Name, "function vet ") || strings.Contains(p.Name, " ENABLE ALWAYS ")
}

// schema lists the parts of the tables, as Postgres prints them. A test writes it.
//
//go:embed schema.json
var schema []byte

// partsSQL is completed by the columns to return. The server doesn't compute the others.
const partsSQL = `
WITH t AS (SELECT oid, relname, format('ALTER TABLE weir.%I ', relname) AS alter, relreplident, relpersistence
             FROM pg_class WHERE relnamespace = to_regnamespace('weir') AND relkind IN ('r', 'p') AND NOT relispartition AND relname <> 'migrations')
SELECT :columns FROM (
SELECT 1 AS kind, 'table ' || relname AS name, '-- weir.' || relname || ' is gone: restore it from a backup' AS statement FROM t
 UNION ALL
SELECT 2, format('column %s.%s %s', relname, attname, format_type(atttypid, atttypmod)),
       alter || format('ADD COLUMN %I %s%s%s', attname, format_type(atttypid, atttypmod),
                       CASE WHEN attgenerated <> '' THEN format(' GENERATED ALWAYS AS (%s) STORED', pg_get_expr(adbin, adrelid))
                            WHEN adbin IS NOT NULL THEN ' DEFAULT ' || pg_get_expr(adbin, adrelid) ELSE '' END,
                       CASE WHEN attnotnull THEN ' NOT NULL' ELSE '' END)
  FROM t JOIN pg_attribute a ON attrelid = t.oid AND attnum > 0 AND NOT attisdropped
  LEFT JOIN pg_attrdef d ON adrelid = attrelid AND adnum = attnum
 UNION ALL
SELECT 3, alter || 'SET LOGGED', alter || 'SET LOGGED' FROM t WHERE relpersistence = 'p'
 UNION ALL
SELECT 3, alter || 'REPLICA IDENTITY DEFAULT', alter || 'REPLICA IDENTITY DEFAULT' FROM t WHERE relreplident = 'd'
 UNION ALL
SELECT 4, format('function %s %s', proname, md5(prosrc)), '' FROM pg_proc WHERE pronamespace = to_regnamespace('weir')
 UNION ALL
SELECT 5, format('constraint %s of %s', conname, relname), alter || format('ADD CONSTRAINT %I %s', conname, pg_get_constraintdef(c.oid))
  FROM t JOIN pg_constraint c ON conrelid = t.oid AND contype IN ('c', 'f', 'p', 'u', 'x')
 UNION ALL
SELECT 6, 'index ' || pg_get_indexdef(indexrelid), regexp_replace(pg_get_indexdef(indexrelid), ' INDEX ', ' INDEX CONCURRENTLY ')
  FROM t JOIN pg_index ON indrelid = t.oid AND indisvalid AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid)
 UNION ALL
SELECT 7, format(part, tgname, relname), ''
  FROM pg_class c
  JOIN pg_trigger ON tgrelid = c.oid AND NOT tgisinternal AND tgparentid = 0
  JOIN (VALUES ('OA', 'trigger %s of %s'), ('A', 'ALTER TABLE weir.%2$s ENABLE ALWAYS TRIGGER %1$s')) e (enabled, part)
    ON strpos(enabled, tgenabled::text) > 0
 WHERE relnamespace = to_regnamespace('weir')
 UNION ALL
SELECT 8, 'view ' || relname, '' FROM pg_class WHERE relnamespace = to_regnamespace('weir') AND relkind = 'v'
) parts ORDER BY kind, name COLLATE "C"`

// Parts returns the parts that the database has.
func Parts(ctx context.Context, db Queryer) ([]Part, error) { return parts(ctx, db, "name, statement") }

func parts(ctx context.Context, db Queryer, columns string) ([]Part, error) {
	return fetch.Structs[Part](ctx, db, "read the schema", strings.Replace(partsSQL, ":columns", columns, 1))
}

// created returns the parts of a complete schema. It doesn't keep them, since a relay rarely needs them.
func created() (made []Part, err error) {
	err = json.Unmarshal(schema, &made)
	for _, o := range currentSource() {
		switch o.Kind {
		case "function":
			_, body := o.headAndBody()
			made = append(made, Part{Name: fmt.Sprintf("%s %x", o.ID(), md5.Sum([]byte(body)))})
		case "view":
			made = append(made, Part{Name: o.ID()})
		case "trigger":
			table, name, _ := strings.Cut(o.Name, ".")
			made = append(made, Part{Name: fmt.Sprintf("trigger %s of %s", name, table)})
			if strings.Contains(o.SQL, " ENABLE ALWAYS ") {
				made = append(made, Part{Name: fmt.Sprintf("ALTER TABLE weir.%s ENABLE ALWAYS TRIGGER %s", table, name)})
			}
		}
	}
	return made, err
}

// Lacks returns the parts that somebody has dropped, disabled or replaced since the migration. Those of tables come
// first, in an order in which they can be created again.
// It is meaningful only if Compare finds no difference. It ignores additional parts.
func Lacks(ctx context.Context, db Queryer) ([]Part, error) {
	if same, err := stillComplete(ctx, db); same || err != nil {
		return nil, err
	}
	found, err := parts(ctx, db, "name, ''")
	if err != nil {
		return nil, err
	}
	there := map[string]bool{}
	for _, p := range found {
		there[p.Name] = true
	}
	var lacks []Part
	made, err := created()
	if err != nil {
		return nil, fmt.Errorf("read schema.json: %w", err)
	}
	for _, p := range made {
		if !there[p.Name] {
			lacks = append(lacks, p)
		}
	}
	if len(lacks) == 0 {
		complete.Store(new(digestOf(found)))
	}
	return lacks, nil
}

// complete is the digest of the parts in which Lacks has last missed nothing. A relay asks every two minutes, and their
// names take 90 kB.
var complete atomic.Pointer[[]byte]

// stillComplete reports whether the database has exactly those parts.
func stillComplete(ctx context.Context, db Queryer) (bool, error) {
	known := complete.Load()
	if known == nil {
		return false, nil
	}
	names := strings.Replace(partsSQL, ":columns", "name", 1)
	sql := `SELECT sha256(convert_to(array_to_string(ARRAY(` + names + `), ''), 'UTF8')) = $1`
	return fetch.Value[bool](ctx, db, "read the schema", sql, *known)
}

func digestOf(parts []Part) []byte {
	hash := sha256.New()
	for _, p := range parts {
		hash.Write([]byte(p.Name))
	}
	return hash.Sum(nil)
}
