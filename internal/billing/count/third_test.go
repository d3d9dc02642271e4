package count

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Usage must not leave its rows before it is divided at every edge that any database has.
func TestMoveNeedsTheEdgesOfAThird(t *testing.T) {
	pgtest.LongCore(t)
	f := newFleet(t, "a", "b", "c")
	f.play("a INSERT INTO weir.edges (tenant_key, at) VALUES ('t', '2026-02-15Z'), ('t', '2026-03-15Z'), ('t', '2150-01-15Z')",
		"a t max 5 2026-03-10T12:00:00Z", "= t max 03 5",
		"b t max 9 2026-03-14T12:00:00Z\nt max 7 2026-03-16T12:00:00Z", "c t max 8 2026-03-17T12:00:00Z", "count b", "count c",
		"refuse b c database a knows a boundary of the tenant's billing periods at 2026-03-15T00:00:00Z that b and c lack",
		"refuse b c Move the tenant from a to c first",
		"move a c", "move b c", "= t max 03 17", "periods max 02-15 9, max 03-15 8",
		// What a has kept is stale now.
		"b DELETE FROM weir.edges", "c DELETE FROM weir.edges", "move c b")
}

// Periods repeat after an edge, so one from before all usage divides it too.
func TestMoveNeedsAnEarlierEdgeOfAThird(t *testing.T) {
	pgtest.LongCore(t)
	const edge = " INSERT INTO weir.edges (tenant_key, at) VALUES ('t', '2026-01-15Z')"
	newFleet(t, "a", "b", "c").play("a"+edge, "b t max 9 2026-03-14T12:00:00Z\nt max 7 2026-03-16T12:00:00Z", "c t max 8 2026-03-17T12:00:00Z",
		"count b", "count c", "refuse b c or insert that boundary into weir.edges of c too",
		"c"+edge, "move b c", "= t max 03 17", "periods max 02-15 9, max 03-15 8")
}
