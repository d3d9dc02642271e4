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
			if _, err := conn.Exec(t.Context(), moveSQL, "events"); err != nil {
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
