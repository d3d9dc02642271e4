package count

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/retention"
	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/machine"
)

func (f *fleet) has(label, sql, want string) {
	f.t.Helper()
	if got := text(f.t, f.dbs[label].Pool(), sql); got != want {
		f.t.Errorf("%s\ngot %s, want %s", sql, got, want)
	}
}

// event returns the step that enqueues an application's own event.
func event(db, ref, meter string) string {
	return fmt.Sprintf(`%s INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('t', '%s', 'test', '1', '{"customer": "t", "meter": "%s", "value": "5", "timestamp": "2026-03-10T12:00:00Z"}')`, db, ref, meter)
}

const referencesSQL = `SELECT coalesce(string_agg(subject_ref, ' ' ORDER BY id), '') FROM `

func TestTenantWithPackedItemsMoves(t *testing.T) {
	f := newFleet(t, "a", "b")
	f.play("a INSERT INTO weir.edges VALUES ('t', '2026-03-01Z')", uses("a", 10, 80, "x"), march(80, 80, 80, 1), "pack a",
		"move a b", uses("b", 11, 90, "y"), march(90, 90, 170, 2))
	f.has("b", `SELECT jsonb_path_query_array(jsonb_agg(brought), '$.*.items[*].value')::text FROM weir.windows WHERE aggregate = 'max'`, `["80"]`)
}

// A window of an early release knows its customer only from its items.
func TestLateUsageFollowsAPackedItem(t *testing.T) {
	f := newFleet(t, "a")
	const row = "a t sum 80 2026-03-10T12:10:00Z"
	f.play(row, "= t sum 03 80", "pack a", "a UPDATE weir.windows SET destination = NULL",
		"a INSERT INTO weir.customers VALUES ('t', 'stripe', 'other')", row, "= t sum 03 160")
	e, err := report.Explain(t.Context(), f.get("a").DB, 1, 10)
	if err != nil || e.Value != "80" || e.Total != "160" {
		t.Errorf("explained as %+v: %v", e, err)
	}
}

func TestPackedItemsCollide(t *testing.T) {
	f := newFleet(t, "a", "b")
	f.play("a t sum 80 2026-03-10T12:10:00Z", "count a", "copy a b", "alone a", "alone b", "pack a", "pack b",
		"a UPDATE weir.cursors SET database_name = '', checked_as = 'a'", "b UPDATE weir.cursors SET database_name = '', checked_as = 'b'")
	plan, err := (&databases.Rename{Database: f.get("b"), All: f.all}).Plan(t.Context())
	if err != nil || len(plan.Lost) != 1 {
		t.Errorf("want one lost item, got %+v: %v", plan.Lost, err)
	}
}

// One pack has an inherited event and the clone's own.
func TestCloneShedsPacks(t *testing.T) {
	f := newFleet(t, "a", "b")
	f.play("a t sum 80 2026-03-10T12:10:00Z", event("a", "inherited", "own"), "alone a", "copy a b", event("b", "own", "own"),
		"a UPDATE weir.cursors SET checked_as = 'a'", "b UPDATE weir.cursors SET checked_as = 'a'", "pack a", "pack b")
	const earlier = " SET LOCAL session_replication_role = replica; UPDATE weir.usage SET inserted_at = '2026-03-10T12:10Z'"
	f.play("a"+earlier, "b"+earlier)
	r := &databases.Rename{Database: f.get("b"), All: f.all, CopiedAt: f.copied.Add(-72 * time.Hour)}
	plan, err := r.Plan(t.Context())
	if f.must(err); plan.Items != 2 {
		t.Errorf("want 2 inherited items, got %d", plan.Items)
	}
	commit(t, f.dbs["b"], func(tx pgx.Tx) error { return r.Do(t.Context(), tx) })
	f.has("b", referencesSQL+`weir.items`, "own")
	f.has("b", `SELECT (count(*), sum(items), sum(unconfirmed))::text FROM weir.packs`, "(1,1,1)")
	f.has("b", `SELECT removed::text FROM weir.removals ORDER BY id DESC LIMIT 1`, `{"stripe": {"packed_accepted": -2, "packed_confirmed": 0}}`)
}

func TestDatabaseWithOnlyPackedItems(t *testing.T) {
	f := newFleet(t, "a")
	db := f.dbs["a"].Pool()
	f.play(event("a", "1", "own"), event("a", "2", "own"), "pack a")
	audited, err := audit.Items(t.Context(), db, time.Minute, true)
	if got := audited.Counts.Nested()["stripe"][machine.Accepted]; err != nil || got != 2 {
		t.Errorf("counted %d items, want 2: %v", got, err)
	}
	f.play("a ALTER SEQUENCE weir.outbox_id_seq RESTART", event("a", "3", "own"))
	f.has("a", `SELECT count(DISTINCT id)::text FROM weir.items`, "3")
}

func TestItemsThatMustNotBePacked(t *testing.T) {
	f := newFleet(t, "a")
	f.play(event("a", "oldest", "own"), event("a", "inherited", "own"), event("a", "asked", "sum"),
		"a SET LOCAL session_replication_role = replica; UPDATE weir.deliveries SET inherited = true WHERE id < 3",
		"a INSERT INTO weir.two_ways (meter, since) VALUES ('sum', now() - interval '4 days')", "pack a")
	f.has("a", referencesSQL+`weir.outbox`, "oldest asked")
	f.play("a SELECT weir.settle_two_ways('sum', true, now())")
	aged.Pack(t, f.get("a").DB)
	f.has("a", referencesSQL+`weir.outbox`, "oldest")
}

// Counting has stalled for three days, while each event was recorded in both ways.
func TestPackingWaitsForUncountedCopies(t *testing.T) {
	f := newFleet(t, "a")
	db := f.dbs["a"].Pool()
	f.play("count a")
	commit(t, f.dbs["a"], func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), event("", "doubled", "sum")+`;
			INSERT INTO weir.usage (tenant_key, meter, value, at, inserted_at)
			VALUES ('t', 'sum', 5, '2026-03-10T12:00:00Z', now() - interval '72 hours')`)
		aged.Finish(t, tx) // the transaction's id is the sign of a copy
		return err
	})
	if packed, err := retention.Pack(t.Context(), db, "stripe"); packed > 0 || !pgerr.Is(err, "55000") {
		t.Errorf("packed %d items before the copy was counted: %v", packed, err)
	}
	f.play("count a")
	f.has("a", `SELECT string_agg(meter, ' ') FROM weir.two_ways WHERE since IS NOT NULL`, "sum")
	f.has("a", `SELECT sum(amount)::text FROM weir.settle_two_ways('sum', true, now())`, "5")
	f.play("count a")
	if packed, err := retention.Pack(t.Context(), db, "stripe"); packed == 0 || err != nil {
		t.Errorf("packed %d items after the answer: %v", packed, err)
	}
}
