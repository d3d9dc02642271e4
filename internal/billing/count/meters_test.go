package count

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// emitted inserts rows, has every window emit that has changed, and returns the new items.
func emitted(t *testing.T, db *pgtest.DB, c *pass.Cutter, lines string) string {
	t.Helper()
	before := text(t, db.Pool(), `SELECT coalesce(max(id), 0)::text FROM weir.outbox`)
	insert(t, db, lines)
	cutAll(t, c)
	db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at > now()`)
	cutAll(t, c)
	return text(t, db.Pool(), itemListSQL, before)
}

// What each aggregate bills, with late rows and corrections as further revisions.
func TestAggregates(t *testing.T) {
	for aggregate, steps := range map[string][][2]string{
		"sum": {
			{"t m 1.5 2026-03-10T12:10:00Z\n t m 2 2026-03-10T12:20:00Z\n t m 4 2026-03-10T13:00:00Z",
				"m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 3.5 2026-03-10T12:20:00Z\nm/2026-03-10T13:00:00Z/2026-03-10T14:00:00Z/1 4 2026-03-10T13:00:00Z"},
			{"", ""},
			{"t m 0.25 2026-03-10T12:01:00Z", "m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/2 0.25 2026-03-10T12:20:00Z"},
			{"t m -3 2026-03-10T12:20:00Z", "m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/3 -3 2026-03-10T12:20:00Z"},
			{"t m 1 2026-03-10T12:20:00Z\n t m -1 2026-03-10T12:20:00Z", ""},
		},
		"count": {
			{"t m 1.5 2026-03-10T12:10:00Z\n t m 7 2026-03-10T12:20:00Z\n t m 0 2026-03-10T12:21:00Z", "m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 3 2026-03-10T12:21:00Z"},
			{"t m -7 2026-03-10T12:20:00Z", "m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/2 -1 2026-03-10T12:21:00Z"},
		},
		"last": {
			{"t m 5 2026-03-10T12:10:00Z\n t m 3 2026-03-10T12:20:00.5Z", "m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 3 2026-03-10T12:20:00Z"},
			{"t m 9 2026-03-10T12:15:00Z", ""},
			{"t m 0 2026-03-10T12:30:00Z", "m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/2 0 2026-03-10T12:30:00Z"},
			{"t m 0 2026-03-10T13:30:00Z", "m/2026-03-10T13:00:00Z/2026-03-10T14:00:00Z/1 0 2026-03-10T13:30:00Z"},
		},
		"max": {
			{"t m 5 2026-03-10T12:10:00Z\n t m 3 2026-03-20T12:20:00Z", "m/2026-03-01T00:00:00Z/2026-04-01T00:00:00Z/1 5 2026-03-20T12:20:00Z"},
			{"t m 4 2026-03-31T23:59:59Z\n t m 4 2026-04-01T00:00:00Z", "m/2026-04-01T00:00:00Z/2026-05-01T00:00:00Z/1 4 2026-04-01T00:00:01Z"},
			{"t m 7.5 2026-03-11T12:15:00Z", "m/2026-03-01T00:00:00Z/2026-04-01T00:00:00Z/2 2.5 2026-03-31T23:59:59Z"},
		},
		"unique": {
			{"t m 1 2026-03-10T12:10:00Z {} ada\n t m 1 2026-03-20T12:20:00Z {} bob\n t m 1 2026-03-21T12:20:00Z {} ada\n t m 1 2026-03-21T12:20:00Z",
				"m/2026-03-01T00:00:00Z/2026-04-01T00:00:00Z/1 2 2026-03-21T12:20:00Z"},
			{"t m 1 2026-03-11T12:15:00Z {} bob", ""},
			{"t m 1 2026-03-11T12:15:00Z {} eve\n t m 1 2026-04-11T12:15:00Z {} eve",
				"m/2026-03-01T00:00:00Z/2026-04-01T00:00:00Z/2 1 2026-03-21T12:20:00Z\nm/2026-04-01T00:00:00Z/2026-05-01T00:00:00Z/1 1 2026-04-11T12:15:00Z"},
		},
	} {
		t.Run(aggregate, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, every) VALUES ('m', $1, 'test', '0', '1 hour')`, aggregate)
			c := cutter(t, db.URL())
			for i, step := range steps {
				if got := inOrder(emitted(t, db, c, step[0])); got != step[1] {
					t.Errorf("step %d: want\n%s\ngot\n%s", i, step[1], got)
				}
			}
		})
	}
}

// What a dimension is called by its text: 1 and 1.0 are one, and others than the meter's don't count.
func TestDimensions(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, dimensions) VALUES ('m', 'sum', 'test', '0', '{zone,n}')`)
	got := emitted(t, db, cutter(t, db.URL()), `
		t m 1 2026-03-10T12:10:00Z {"zone":"a","n":1}
		t m 2 2026-03-10T12:11:00Z {"n":1.0,"zone":"a","request":"17"}
		t m 4 2026-03-10T12:12:00Z {"n":"1","zone":"a"}
		t m 8 2026-03-10T12:13:00Z {"zone":null}
		t m 16 2026-03-10T12:14:00Z`)
	want := `m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 7 {"n": "1", "zone": "a"} 2026-03-10T12:12:00Z
m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 24 2026-03-10T12:14:00Z`
	if got != want && got != strings.Join([]string{strings.Split(want, "\n")[1], strings.Split(want, "\n")[0]}, "\n") {
		t.Errorf("want\n%s\ngot\n%s", want, got)
	}
}

// No window reaches across an edge, and an item's time lies on the side of its usage.
func TestEdges(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, every) VALUES ('m', 'sum', 'test', '0', '1 day'), ('peak', 'max', 'test', '0', '1 hour')`)
	db.Exec(t, `INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:20:30Z'), ('t', '2026-03-10T12:40:00Z'), ('u', '2026-03-10T12:00:00Z')`)
	got := emitted(t, db, cutter(t, db.URL()), `
		t m 1 2026-03-10T12:20:29.999999Z
		t m 2 2026-03-10T12:20:30Z
		t m 4 2026-03-10T12:39:59Z
		t m 8 2026-03-10T12:40:00Z
		t peak 3 2026-03-05T12:00:00Z
		t peak 5 2026-03-10T12:30:00Z
		t peak 4 2026-04-20T12:30:00Z
		u m 16 2026-03-10T12:00:00Z`)
	want := `m/2026-03-10T12:00:00Z/2026-03-10T12:20:30Z/1 1 2026-03-10T12:19:59Z
m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1 16 2026-03-10T12:00:01Z
m/2026-03-10T12:20:30Z/2026-03-10T12:40:00Z/1 6 2026-03-10T12:39:59Z
m/2026-03-10T12:40:00Z/2026-03-10T13:00:00Z/1 8 2026-03-10T12:40:01Z
peak/2026-03-01T00:00:00Z/2026-03-10T12:20:30Z/1 3 2026-03-05T12:00:00Z
peak/2026-03-10T12:20:30Z/2026-03-10T12:40:00Z/1 5 2026-03-10T12:30:00Z
peak/2026-04-10T12:40:00Z/2026-05-10T12:40:00Z/1 4 2026-04-20T12:30:00Z`
	if got = inOrder(got); got != want {
		t.Errorf("want\n%s\ngot\n%s", want, got)
	}
}
