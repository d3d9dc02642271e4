package count

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Nothing is billed twice: however a period comes to have several windows, it bills its maximum and its keys once.
func TestPeriodsAreBilledOnce(t *testing.T) {
	const (
		edge    = `INSERT INTO weir.edges VALUES ('t', '2026-03-15Z')`
		noEdge  = `DELETE FROM weir.edges`
		changed = `INSERT INTO weir.meters (meter, valid_from, aggregate, mode, width, dimensions) SELECT meter, '2026-03-15Z', aggregate, mode, '5 minutes', '{zone}' FROM weir.meters`
	)
	// A step is SQL, "use DAY VALUE KEY", or "bills MAX UNIQUE [HELD]": the sums of all items after everything has emitted.
	for name, steps := range map[string][]string{
		"an edge in time":            {edge, "use 03-10 10 a", "use 03-20 10 a", "bills 20 2"},
		"a deleted edge":             {edge, "use 03-10 10 a", "use 03-20 12 b", "use 03-20 1 a", noEdge, "bills 12 2", "use 03-21 15 b", "bills 15 2"},
		"deleted after it is billed": {edge, "use 03-10 10 a", "use 03-20 10 a", "bills 20 2", noEdge, "use 03-21 1 a", "bills 10 1"},
		"a late edge":                {"use 03-10 10 a", "use 03-16 10 a", edge, "use 03-20 10 a", "bills 10 1 late_edge", noEdge, "bills 10 1"},
		"late, and of no effect":     {"use 03-10 10 a", "bills 10 1", "use 03-16 5 a", edge, "use 03-20 7 a", "bills 17 2"},
		"an edge before what is billed": {"use 03-16 10 a", "bills 10 1", edge, "use 03-20 11 a", "bills 10 1 late_edge",
			`UPDATE weir.edges SET at = '2026-03-21Z'`, "bills 11 1", "use 03-22 3 a", "bills 14 2"},
		"a changed meter": {"use 03-10 10 a", "bills 10 1", changed, "use 03-20 10 a", "bills 10 1", "use 03-21 12 b", "bills 12 2", "use 04-01 1 a", "bills 13 3"},
		"another table": {"use 03-10 10 a", `UPDATE weir.windows SET source = 'old'; UPDATE weir.seen SET source = 'old'`,
			"use 03-20 4 a", "use 03-20 4 b", "bills 10 2"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('max', 'max', 'test', '1 day'), ('unique', 'unique', 'test', '1 day')`)
			c := cutter(t, db.URL())
			for i, step := range steps {
				switch f := strings.Fields(step); f[0] {
				case "use":
					row := f[2] + " 2026-" + f[1] + `T12:00:00Z {"zone":"z"} ` + f[3]
					insert(t, db, "t max "+row+"\nt unique "+row)
					cutAll(t, c)
				case "bills":
					emitted(t, db, c, "")
					if got := text(t, db.Pool(), `
SELECT concat_ws(' ', 'bills', string_agg(sum::text, ' ' ORDER BY meter), (SELECT min(held) FROM weir.windows))
  FROM (SELECT payload ->> 'meter' AS meter, sum((payload ->> 'value')::numeric) FROM weir.outbox GROUP BY 1) m`); got != step {
						t.Fatalf("step %d: want %s, got %s", i, step, got)
					}
				default:
					db.Exec(t, step)
				}
			}
			if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.windows WHERE (dimensions <> '{}') <> (from_at >= '2026-04-01Z')`); got != "0" {
				t.Error("new dimensions must hold from the next period on")
			}
		})
	}
}
