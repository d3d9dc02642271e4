package retention

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/purge"
)

// Inflow is an estimate of what was recently enqueued in a lane.
type Inflow struct {
	Lane         string
	Items        int64
	Within       time.Duration // a day, or less if the lane is newer or keeps its items for less
	PayloadBytes float64       // of an average item, as stored
	EarlyShare   float64       // of the items, from 0 to 1, that come from the meters which were named as early
}

// Over returns how many items come in a time at this rate.
func (in Inflow) Over(d time.Duration) float64 {
	return float64(in.Items) * d.Seconds() / in.Within.Seconds()
}

// inflowSQL looks up at most 3,500 single ids, however large the table is. Going back from the newest, each gap is 0.5 %
// wider than the one before, and an item stands for all ids of its gap.
const inflowSQL = `
WITH probes AS MATERIALIZED (
    SELECT (SELECT max(id) FROM weir.outbox) + 200 - near AS id, far - near AS weight
      FROM generate_series(0, 3499) n,
           CAST(200 * 1.005::float8 ^ n AS bigint) near,
           CAST(200 * 1.005::float8 ^ (n + 1) AS bigint) far
), sample AS (
    SELECT o.*, p.weight, least(($2::float8[])[array_position($1::text[], o.lane)], 86400) * interval '1 second' AS period
      FROM probes p, LATERAL (
           SELECT exporter AS lane, now() - inserted_at AS age, pg_column_size(payload) AS bytes,
                  subject_kind = 'window' AND EXISTS (
                      SELECT FROM unnest($3::text[]) meter
                       WHERE starts_with(subject_ref, split_part(subject_ref, '/', 1) || '/' || meter || '/')) AS early
             FROM weir.outbox
            WHERE id = p.id
            LIMIT 1) o
     WHERE p.id > 0
)
SELECT lane, (sum(weight) FILTER (WHERE age < period))::bigint, greatest(least(max(age), period), '1 minute'),
       (avg(bytes) FILTER (WHERE age < period))::float8,
       coalesce(sum(weight) FILTER (WHERE age < period AND early), 0)::float8 / sum(weight) FILTER (WHERE age < period)
  FROM sample
 GROUP BY lane, period
HAVING min(age) < period
 ORDER BY lane`

// ReadInflows returns the inflow of each lane that has recent items. The rules say how far back its items are complete.
func ReadInflows(ctx context.Context, db fetch.DB, rules []purge.Retention, earlyMeters ...string) ([]Inflow, error) {
	var lanes []string
	var seconds []float64
	for _, rule := range rules {
		lanes = append(lanes, rule.Lane)
		seconds = append(seconds, rule.Keep.Seconds())
	}
	return fetch.Structs[Inflow](ctx, db, "estimate how fast new items arrive", inflowSQL, lanes, seconds, earlyMeters)
}

// EarlyInflow is the items that a meter with an every of under a minute has recently made for a lane.
type EarlyInflow struct {
	Meter string
	Inflow
}

// earlyInflowSQL adds up the windows of the meters $1 in the last 24 hours, by windows_hour_idx. It leaves out those from
// before a meter made early items.
const earlyInflowSQL = `
SELECT meter, destination ->> 'lane', sum(revision % 1000000), -- a failover adds a million
       greatest(now() - min(coalesce(first_at, from_at)), '1 minute')
  FROM weir.windows
 WHERE date_bin('1 hour', from_at, '2000-01-01 00:00:00+00')
       = ANY (ARRAY(SELECT date_bin('1 hour', now(), '2000-01-01Z') - n * interval '1 hour' FROM generate_series(0, 23) n))
   AND meter = ANY ($1) AND early_at IS NOT NULL AND destination ? 'lane'
 GROUP BY 1, 2
 ORDER BY 1, 2`

// ReadEarlyInflows returns the inflows of some meters that make early items, by meter and lane.
func ReadEarlyInflows(ctx context.Context, db fetch.DB, meters []string) ([]EarlyInflow, error) {
	rows := fetch.Rows(ctx, db, "estimate how many items are sent before their window ends", earlyInflowSQL, meters)
	return fetch.Fields(rows, func(in *EarlyInflow) []any {
		return []any{&in.Meter, &in.Lane, &in.Items, &in.Within}
	})
}

const usageSizeSQL = `
SELECT (SELECT sum(pg_total_relation_size(relid)) FROM pg_partition_tree('weir.usage'))::float8,
       (SELECT now() - inserted_at FROM weir.usage ORDER BY xact LIMIT 1)`

// ReadUsageSize returns the bytes of all raw usage, and the age of its oldest row, which is nil if there is none.
func ReadUsageSize(ctx context.Context, db fetch.DB) (size float64, age *time.Duration, err error) {
	err = fetch.Rows(ctx, db, "measure the raw usage", usageSizeSQL).One(&size, &age)
	return size, age, err
}
