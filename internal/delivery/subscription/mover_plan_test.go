package subscription

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// A move reads its page, however large the backlog and the history, and although the statistics say that no row is pending.
func TestMoveReadsOnlyItsPage(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	w := withOutbox(t, db.URL())
	fill := func(status, rows string) {
		w.exec(`INSERT INTO event_outbox (event_id, aggregate_id, event_type, payload, status, created_at)
			SELECT gen_random_uuid(), md5((n % 50)::text)::uuid, 'a', '{}', '` + status + `', now() + n * interval '1 ms'
			  FROM generate_series(1, ` + rows + `) n`)
	}
	move := func() relaytest.Work {
		return relaytest.Measure(t, db.URL(), func(conn *pgx.Conn) {
			q := request{subscription: "events", pageSize: largestPage}
			if _, _, err := q.search(t.Context(), conn, false, nil); err != nil {
				t.Fatal(err)
			}
		})
	}
	w.exec(`ALTER TABLE event_outbox SET (autovacuum_enabled = off)`)
	fill("sent", "5000")
	w.exec(`ANALYZE event_outbox`)
	if idle := move(); idle.Rows > 100 {
		t.Errorf("a look at a table without pending rows: %+v", idle)
	}
	fill("pending", "1000")
	small := move()
	fill("pending", "20000")
	if large := move(); large.HeaviestRows > 15_000 || large.Rows > 100_000 {
		t.Errorf("a move from a large backlog: %+v; from a small one: %+v", large, small)
	}
}

// The planner runs an immutable function with constant arguments, so this one counts how often a statement is planned.
func TestMovePlansNothingAnew(t *testing.T) {
	w := ownOutbox(t) // changes of another test's catalog could make Postgres forget all plans
	w.exec(`CREATE SEQUENCE public.plans;
		CREATE FUNCTION public.planned() RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN nextval('public.plans') > 0; END $$`)
	w.configure(`, "pending": "status = 'pending' AND public.planned()"`, `, "where": "public.planned()"`)
	w.exec(`SELECT emit('a', 1)`)
	w.sends("1")
	plans := w.text(`SELECT last_value FROM plans`)
	w.exec(`SELECT emit('a', 2), emit('a', 3)`)
	w.sends("2 3")
	w.has(`SELECT last_value FROM plans`, plans)
}
