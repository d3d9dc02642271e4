package relay

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

// After an upgrade of the system's libraries the same text may sort elsewhere, under indexes that were built
// before. A relay that goes on meanwhile finds the items of all its lanes.
func TestSortOrderChangesUnderTheRelay(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Sorted(t, "en")
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	// What was settled long ago keeps the plans away from the primary key.
	const each, settled = 500, 50_000
	db.Exec(t, `INSERT INTO weir.deliveries (id, exporter, state, accepted_at, lease_token)
		SELECT nextval('weir.outbox_id_seq'), 'stripe_z', 'accepted', now(), 1 FROM generate_series(1, $1::int)`, settled)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, order_key)
		SELECT 't', g::text, exporter, 'test', '1', '{}', g::text FROM generate_series(1, $1::int) g, unnest('{stripe_z,stripeb}'::text[]) exporter`, each)
	db.Exec(t, `ANALYZE weir.deliveries`)

	// Each lane has a batch with its provider, and the others wait in the table without a wake.
	changed := make(chan struct{})
	p := newProvider()
	p.limits.Concurrency, p.limits.Batch = 1, 50
	p.during = func(context.Context, []machine.Item) { <-changed }
	r := start(t, db.URL(), p, func(c *Config) {
		c.Replication = nil
		c.Lanes = []LaneConfig{{Name: "stripe_z", Exporter: p, Order: machine.PerKey}, {Name: "stripeb", Exporter: p}}
	})
	pgtest.Eventually(t, patience, func() bool {
		lanes := r.Status().Lanes
		return lanes[0].Held > 0 && lanes[1].Held > 0
	})
	before := sorted(t, db.Pool())
	// The underscore counts no more from now on. A session reads the order when it begins, as after the server's
	// restart.
	column := "datlocale"
	var major int
	if err := db.Pool().QueryRow(t.Context(), `SELECT current_setting('server_version_num')::int / 10000`).Scan(&major); err != nil {
		t.Fatal(err)
	}
	if major < 17 {
		column = "daticulocale"
	}
	db.Exec(t, `UPDATE pg_database SET `+column+` = 'en-u-ka-shifted' WHERE datname = current_database()`)
	db.Exec(t, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()`)
	db.Pool().Reset()
	if after := sorted(t, db.Pool()); after == before {
		t.Fatalf("the order hasn't changed: %s", after)
	}
	close(changed)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: settled + 2*each})
	if twice, items := p.most(); twice != 2 || items != each { // once by each lane
		t.Errorf("%d references were sent, one of them %d times", items, twice)
	}
}

// sorted is how the database orders the two lanes' names.
func sorted(t *testing.T, pool *pgxpool.Pool) (names string) {
	t.Helper()
	err := pool.QueryRow(t.Context(), `SELECT string_agg(name, ' ' ORDER BY name) FROM unnest('{stripe_z,stripeb}'::text[]) name`).Scan(&names)
	if err != nil {
		t.Fatal(err)
	}
	return names
}
