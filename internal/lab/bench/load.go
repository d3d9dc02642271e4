package bench

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// produce commits n items at a steady rate, each at its intended time. It is an open loop: it doesn't wait for the relay,
// or for earlier items.
func (r *rig) produce(ctx context.Context, lane, name string, rate float64, n int) (measure.Produced, error) {
	return measure.Pace(ctx, rate, n, 1, func(ctx context.Context, from, to int64, due time.Time) error {
		_, err := r.Pool.Exec(ctx, insertSome, r.Prefix+name, lane, from, to, due.Unix(), customers)
		return err
	})
}

// load is produce for a load that is measured.
func (r *rig) load(ctx context.Context, lane, name string, rate float64, n int) error {
	p, err := r.produce(ctx, lane, name, rate, n)
	r.late = max(r.late, p.Late)
	return err
}

// customers is how many customers the items have. Stripe allows each of them one call at a time.
const customers = 1000

// The customers come in random order, so that those with similar names are spread over time.
const insertSome = `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'bench', $1::text || ':' || i, $2, 'test', '1',
       jsonb_build_object('customer', 'cus_' || lpad((i * 617 % $6::bigint)::text, 3, '0'), 'meter', 'requests', 'value', '1', 'timestamp', $5::bigint)
  FROM generate_series($3::bigint, $4::bigint - 1) i`

// bulks commits the items of all hot customers at once.
func (r *rig) bulks(ctx context.Context, lane, name string, hot, each int) error {
	return r.Exec(ctx, "enqueue bulks", `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'bulk', $2::text || ':' || c || ':' || g, $1, 'test', '1',
       jsonb_build_object('customer', 'cus_hot' || c, 'meter', 'requests', 'value', '1', 'timestamp', extract(epoch FROM now())::bigint)
  FROM generate_series(1, $3::int) c, generate_series(1, $4::int) g`, lane, r.Prefix+name, hot, each)
}
