package count

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A database that counts a tenant's usage across a renewal before it knows of it still bills each period its own.
func TestWritesMoveBeforeEdges(t *testing.T) {
	pgtest.Long(t)
	const (
		inserted = ` INSERT INTO weir.edges (tenant_key, at) VALUES ('t', '2026-02-15Z'), ('t', '2026-03-15Z')`
		learnt   = ` INSERT INTO weir.edges SELECT 't', at, 'period', '{max,unique}', '{"max": "t", "unique": "t"}' FROM unnest('{2026-02-15Z,2026-03-15Z}'::timestamptz[]) at`
		first    = "a t max 5 2026-03-10T12:00:00Z\nt unique 1 2026-03-10T12:00:00Z {} x"
		before   = "b t max 9 2026-03-14T12:00:00Z\nt unique 1 2026-03-14T12:00:00Z {} x\nt unique 1 2026-03-14T12:00:00Z {} y"
		after    = "b t max 7 2026-03-16T12:00:00Z\nt unique 1 2026-03-16T12:00:00Z {} y\nt unique 1 2026-03-16T12:00:00Z {} z"
		begun    = "= t max 03 5, t unique 03 1"
		exact    = "= t max 03 16, t unique 03 4"
		periods  = "periods max 02-15 9, max 03-15 7, unique 02-15 2, unique 03-15 2"
	)
	switched := []string{first, begun, before, after, begun + " | a tenant_shared | b tenant_shared"}
	story := func(edges string, steps ...string) []string { return slices.Concat([]string{edges}, switched, steps) }
	for name, steps := range map[string][]string{
		"inserted":               story("a"+inserted, "move a b", exact, periods, "move a b", "move b a", exact, periods),
		"learnt":                 story("a"+learnt, "move a b", exact, periods),
		"learnt before the move": story("a"+learnt, "b"+learnt, "b t max 8 2026-03-13T12:00:00Z\nt max 6 2026-03-15T12:00:00Z", "count b", "move a b", exact, periods),
		"learnt after the move":  story("a SELECT 1", "move a b", "b"+learnt, "recount b", exact, periods),
		"the writes come back":   story("a"+learnt, "move b a", exact, periods),
		"back to stale edges":    {"b t max 1 2026-03-02T12:00:00Z", "count b", "move b a", "a" + inserted, first, begun, before, after, "count b", "move a b", exact, periods},
		"a row is gone":          story("a"+learnt, "b SET LOCAL session_replication_role = replica; UPDATE weir.usage SET tenant_key = 'gone' WHERE at < '2026-03-15Z'", "move a b", exact, periods),
		"a corrected maximum": story("a"+learnt, `b SELECT weir.lower_maximum('t', 'max', '{}', '2026-03-14T12:00:00Z', 7, 0)`, "b t max 20 2026-03-17T12:00:00Z", "count b",
			"move a b", "= t max 03 5, t unique 03 4 | b late_edge"),
		"an attached table": {"a" + learnt, first, begun, "b CREATE TABLE facts (value numeric, at timestamptz, xact xid8 DEFAULT pg_current_xact_id()); " + strings.Replace(attachFacts, "'sum'", "'max'", 1),
			"b INSERT INTO facts VALUES (9, '2026-03-14Z'), (7, '2026-03-16Z')", begun + " | a tenant_shared | b tenant_shared", "move a b", "= t max 03 16, t unique 03 1"},
	} {
		t.Run(name, func(t *testing.T) { newFleet(t, "a", "b").play(steps...) })
	}
}

// The move divides an hour of sums and levels at an edge that it brings, also if the sum was sent.
func TestMoveDividesAnHour(t *testing.T) {
	f := newFleet(t, "a", "b")
	const hour = `date_trunc('hour', now(), 'UTC') - interval '3 hours'`
	edge := text(t, f.dbs["a"].Pool(), `INSERT INTO weir.edges VALUES ('t', `+hour+` + interval '30 minutes') RETURNING at::text`)
	f.dbs["b"].Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at)
		SELECT 't', meter, 5 + side, $1::text::timestamptz + side * interval '10 minutes' FROM unnest('{sum,last}'::text[]) meter, unnest('{-1,1}'::int[]) side`, edge)
	f.emit("b", "b")
	f.play("move a b")
	f.bill() // audits
	f.must(databases.Check(t.Context(), f.all, time.Minute))
	f.emit("b", "b")
	const want = "last 4|6, sum 4|6"
	if got := text(t, f.dbs["b"].Pool(), `
SELECT string_agg(line, ', ' ORDER BY line)
  FROM (SELECT format('%s %s|%s', meter, sum(value) FILTER (WHERE timestamp < $1::text::timestamptz), sum(value) FILTER (WHERE timestamp > $1::text::timestamptz)) AS line
          FROM weir.outbox, jsonb_to_record(payload) AS p (meter text, value numeric, timestamp timestamptz)
         GROUP BY meter) lines`, edge); got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}
