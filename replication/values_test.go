package replication

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/replication/internal/pgoutput"
)

// A change has what the row has, to the microsecond, from every version of the server.
func TestChangeIsTheRow(t *testing.T) {
	for _, bin := range pgtest.Majors(t, postgres.MinMajor) {
		t.Run(fmt.Sprint(bin.Major), func(t *testing.T) {
			r, _ := setUpOn(t, pgtest.Cluster(t, postgres.Options{Binaries: bin}))
			r.start().streaming()
			r.insert("stripe", "a", 1)
			for _, change := range []string{
				claimSQL,
				`UPDATE weir.deliveries SET lease_expires_at = '2999-12-30 23:59:59.999999+00', from_state = state`,
				`UPDATE weir.deliveries SET lease_expires_at = '2000-01-01 00:00:00.000001+00', from_state = state`,
			} {
				r.exec(change)
				want := pgoutput.Change{Kind: pgoutput.Update}
				if err := r.pool.QueryRow(t.Context(), `SELECT id, exporter, state, from_state, next_attempt_at, lease_expires_at FROM weir.deliveries`).
					Scan(&want.ID, &want.Exporter, &want.State, &want.From, &want.NextAttemptAt, &want.LeaseExpiresAt); err != nil {
					t.Fatal(err)
				}
				want.NextAttemptAt, want.LeaseExpiresAt = want.NextAttemptAt.UTC(), want.LeaseExpiresAt.UTC()
				r.eventually(func() error {
					if got := r.log.latest(); got != want {
						return fmt.Errorf("%+v, want %+v", got, want)
					}
					return nil
				})
			}
			r.stop()
		})
	}
}

// Somebody has partitioned the table. Its changes come under its own name only if the publication says so; else they
// would be missed, and Run says it at once.
func TestPartitionedTable(t *testing.T) {
	r := setUp(t)
	r.exec(`ALTER TABLE weir.deliveries RENAME TO plain`)
	r.exec(`CREATE TABLE weir.deliveries (LIKE weir.plain INCLUDING DEFAULTS INCLUDING GENERATED, PRIMARY KEY (id)) PARTITION BY RANGE (id)`)
	r.exec(`CREATE TABLE weir.some PARTITION OF weir.deliveries FOR VALUES FROM (0) TO (10)`)
	r.exec(`CREATE TABLE weir.others PARTITION OF weir.deliveries DEFAULT`)
	r.exec(`ALTER PUBLICATION weir DROP TABLE weir.plain`)
	r.exec(`ALTER PUBLICATION weir ADD TABLE weir.deliveries`)
	r.start()
	demandPermanent(t, r.result(), "ALTER PUBLICATION")
	r.exec(`ALTER PUBLICATION weir SET (publish_via_partition_root = true)`)
	r.start().streaming()
	r.exec(`INSERT INTO weir.deliveries (id, exporter, state, open, attention)
	        VALUES (7, 'stripe', 'pending', true, false), (70, 'stripe', 'pending', true, false)`)
	r.wants("started", "  insert stripe pending", "  insert stripe pending", "commit")
	r.stop()
}
