package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
)

// produce commits n items at a steady rate, so many in a transaction, each transaction at its intended time. It is an
// open loop: it doesn't wait for the relay, or for earlier items.
func (r *rig) produce(ctx context.Context, lane, name string, rate float64, n, together int) (produced, error) {
	return pace(ctx, rate, n, together, func(ctx context.Context, from, to int64, due time.Time) error {
		_, err := r.pool.Exec(ctx, insertSome, r.run+name, lane, from, to, due.Unix(), customers)
		return err
	})
}

// pace is produce with any function that commits the items with the numbers in [from, to).
func pace(ctx context.Context, rate float64, n, together int, commit func(ctx context.Context, from, to int64, due time.Time) error) (produced, error) {
	var next atomic.Int64
	var mu sync.Mutex
	p := produced{from: time.Now()}
	group, ctx := errgroup.WithContext(ctx)
	for range producers {
		group.Go(func() error {
			for {
				to := next.Add(int64(together))
				i := to - int64(together)
				if i >= int64(n) {
					return nil
				}
				due := p.from.Add(time.Duration(float64(i) / rate * float64(time.Second)))
				if err := wait.For(ctx, time.Until(due)); err != nil {
					return err
				}
				late := time.Since(due)
				mu.Lock()
				p.late = max(p.late, late)
				mu.Unlock()
				if err := commit(ctx, i, min(to, int64(n)), due); err != nil {
					return fmt.Errorf("enqueue: %w", err)
				}
			}
		})
	}
	err := group.Wait()
	p.to = time.Now()
	if err == nil {
		noteRate(ctx, rate, n, p.to.Sub(p.from))
	}
	return p, err
}

// Each item is in the lane of what delivers it: weir, or the reference.
const (
	weirLane      = "bench"
	referenceLane = "reference"
)

// customers is how many customers the items have. Stripe allows each of them one call at a time.
const customers = 1000

// payload is an SQL expression for the payload of customer number n.
const payload = `jsonb_build_object('customer', 'cus_' || lpad(((%s) %% 1000)::text, 3, '0'), 'meter', 'requests', 'value', '1', 'timestamp', extract(epoch FROM now())::bigint)`

// transaction is how many items of a backlog are committed at once. The server keeps at most logical_decoding_work_mem
// of a transaction in memory: readers of the log would get a much larger one from disk.
const transaction = 10_000

// enqueue commits n items of a lane. name tells them from those of other calls.
func (r *rig) enqueue(ctx context.Context, lane, name string, n int) error {
	for first := 1; first <= n; first += transaction {
		_, err := r.pool.Exec(ctx, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, order_key, payload)
SELECT 'bench', $2 || ':' || g, $1, 'test', '1', nullif($5, ''), `+fmt.Sprintf(payload, "g")+`
  FROM generate_series($3::int, $4::int) g`, lane, r.run+name, first, min(first+transaction-1, n), r.orderKey)
		if err != nil {
			return fmt.Errorf("enqueue %d items: %w", n, err)
		}
	}
	return nil
}

// vacuum does now what autovacuum would do later, in the middle of a measurement.
func (r *rig) vacuum(ctx context.Context) error {
	for _, table := range []string{"weir.outbox", "weir.deliveries"} {
		if _, err := r.pool.Exec(ctx, "VACUUM (ANALYZE) "+table); err != nil {
			return fmt.Errorf("vacuum %s: %w", table, err)
		}
	}
	return nil
}

// addSettled inserts n accepted items. It disables the trigger that would stage them as pending; the rows are as the
// trigger and an accept would have left them.
func (r *rig) addSettled(ctx context.Context, n int) error {
	err := pgx.BeginFunc(ctx, r.pool, func(tx pgx.Tx) error {
		for _, sql := range []string{
			`ALTER TABLE weir.outbox DISABLE TRIGGER stage`,
			fmt.Sprintf(`
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'settled', 'settled:' || txid_current() || ':' || g, '%s', 'test', '1', `+payload+`
  FROM generate_series(1, %d) g`, weirLane, "g", n),
			`
INSERT INTO weir.deliveries (id, exporter, state, from_state, lease_token, attempts, first_attempt_at, accepted_at)
SELECT o.id, o.exporter, 'accepted', 'leased', 1, 1, o.inserted_at, o.inserted_at
  FROM weir.outbox o
 WHERE o.tenant_key = 'settled'
   AND NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = o.id)`,
			`ALTER TABLE weir.outbox ENABLE TRIGGER stage`,
		} {
			if _, err := tx.Exec(ctx, sql); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("add %d settled items: %w", n, err)
	}
	return r.vacuum(ctx)
}

// openItems returns how many items of a lane are not settled.
func (r *rig) openItems(ctx context.Context, lane string) (n int, err error) {
	err = r.pool.QueryRow(ctx, `SELECT count(*) FROM weir.deliveries WHERE open AND exporter = $1`, lane).Scan(&n)
	return n, err
}

// arrival is how long one item took.
type arrival struct {
	commit   time.Time
	claimed  time.Duration // from the commit to the execution of the claim
	arrived  time.Duration // from the commit to the first request at the provider
	taken    time.Duration // from the commit to the request that the provider has billed, if there is one
	accepted time.Duration // from the commit to that of the acceptance; 0 if it isn't accepted
	billed   int           // how often, by the sandbox's ledger
	requests int           // that had the item
	streamed bool          // by the meter event stream
	customer string
}

// arrivals returns the arrivals of the items with this name. They count from the commit's own time, which Postgres
// takes before it makes the commit durable. So the latency includes a time in which nobody could see the item yet. The
// log tells the relay the same time.
func (r *rig) arrivals(ctx context.Context, p *provider, name string) ([]arrival, error) {
	rows, err := r.pool.Query(ctx, `
SELECT 'weir_' || encode(o.identity, 'hex'), pg_xact_commit_timestamp(o.xmin), d.first_attempt_at,
       CASE WHEN d.state = 'accepted' THEN pg_xact_commit_timestamp(d.xmin) END,
       o.payload->>'customer'
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id)
 WHERE starts_with(o.subject_ref, $1)
   AND o.subject_ref ~ ('^' || $1 || ':[0-9]+$')`, r.run+name)
	var all []arrival
	var identifier, customer string
	var commit time.Time
	var claimed, settled *time.Time
	err = fetch.Of("read commit times", rows, err).Each([]any{&identifier, &commit, &claimed, &settled, &customer}, func() error {
		entry, _ := p.Entry(identifier)
		a := arrival{commit: commit, arrived: entry.FirstReceived.Sub(commit), billed: entry.Billed, customer: customer}
		a.taken = entry.AcceptedAt.Sub(commit)
		a.requests = entry.Received
		a.streamed = entry.Route == sandbox.RouteStream
		if claimed != nil {
			a.claimed = claimed.Sub(commit)
		}
		if settled != nil {
			a.accepted = settled.Sub(commit)
		}
		all = append(all, a)
		return nil
	})
	return all, err
}

// producers is how many connections commit items, so that one slow commit doesn't delay the next ones.
const producers = 4

// produced is the result of a producer.
type produced struct {
	from, to time.Time
	late     time.Duration // the most that a commit began after its intended time
}

// The customers come in random order, so that those with similar names are spread over time.
const insertSome = `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'bench', $1::text || ':' || i, $2, 'test', '1',
       jsonb_build_object('customer', 'cus_' || lpad((i * 617 % $6::bigint)::text, 3, '0'), 'meter', 'requests', 'value', '1', 'timestamp', $5::bigint)
  FROM generate_series($3::bigint, $4::bigint - 1) i`

// bulks commits the items of all hot customers at once.
func (r *rig) bulks(ctx context.Context, lane, name string, hot, each int) error {
	_, err := r.pool.Exec(ctx, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'bulk', $2::text || ':' || c || ':' || g, $1, 'test', '1',
       jsonb_build_object('customer', 'cus_hot' || c, 'meter', 'requests', 'value', '1', 'timestamp', extract(epoch FROM now())::bigint)
  FROM generate_series(1, $3::int) c, generate_series(1, $4::int) g`, lane, r.run+name, hot, each)
	return fetch.Wrap("enqueue bulks", err)
}
