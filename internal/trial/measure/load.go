package measure

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
)

// Pace is produce with any function that commits the items with the numbers in [from, to).
func Pace(ctx context.Context, rate float64, n, together int, commit func(ctx context.Context, from, to int64, due time.Time) error) (Produced, error) {
	var next atomic.Int64
	var mu sync.Mutex
	p := Produced{from: time.Now()}
	group, ctx := errgroup.WithContext(ctx)
	for range Producers {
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
				p.Late = max(p.Late, late)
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
	WeirLane      = "bench"
	ReferenceLane = "reference"
)

// payload is an SQL expression for the payload of customer number g.
const payload = `jsonb_build_object('customer', 'cus_' || lpad((g % 1000)::text, 3, '0'), 'meter', 'requests', 'value', '1', 'timestamp', extract(epoch FROM now())::bigint)`

// transaction is how many items of a backlog are committed at once. The server keeps at most logical_decoding_work_mem
// of a transaction in memory: readers of the log would get a much larger one from disk.
const transaction = 10_000

// Enqueue commits n items of a lane. name tells them from those of other calls.
func (r *Rig) Enqueue(ctx context.Context, lane, name string, n int) error {
	for first := 1; first <= n; first += transaction {
		_, err := r.Pool.Exec(ctx, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, order_key, payload)
SELECT 'bench', $2 || ':' || g, $1, 'test', '1', nullif($5, ''), `+payload+`
  FROM generate_series($3::int, $4::int) g`, lane, r.Prefix+name, first, min(first+transaction-1, n), r.OrderKey)
		if err != nil {
			return fmt.Errorf("enqueue %d items: %w", n, err)
		}
	}
	return nil
}

// Vacuum does now what autovacuum would do later, in the middle of a measurement.
func (r *Rig) Vacuum(ctx context.Context) error {
	return r.Exec(ctx, "vacuum", `VACUUM (ANALYZE) weir.outbox, weir.deliveries`)
}

// addSettled inserts n accepted items. It acts as a replica, so the trigger doesn't stage them as pending;
// the rows are as the trigger and an accept would have left them.
func (r *Rig) addSettled(ctx context.Context, n int) error {
	err := r.Exec(ctx, fmt.Sprintf("add %d finished items", n), fmt.Sprintf(`
DO $$ BEGIN
SET LOCAL session_replication_role = replica;
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'settled', 'settled:' || txid_current() || ':' || g, '%s', 'test', '1', %s
  FROM generate_series(1, %d) g;
INSERT INTO weir.deliveries (id, exporter, state, from_state, lease_token, attempts, first_attempt_at, accepted_at)
SELECT o.id, o.exporter, 'accepted', 'leased', 1, 1, o.inserted_at, o.inserted_at
  FROM weir.outbox o
 WHERE o.tenant_key = 'settled'
   AND NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = o.id);
END $$`, WeirLane, payload, n))
	if err != nil {
		return err
	}
	return r.Vacuum(ctx)
}

// SettledSQL reports whether all items of the lane $1 are settled.
const SettledSQL = `SELECT NOT EXISTS (SELECT FROM weir.deliveries WHERE open AND exporter = $1)`

func (r *Rig) settled(ctx context.Context) (bool, error) {
	return fetch.Value[bool](ctx, r.Pool, "look for open items", SettledSQL, WeirLane)
}

// Arrival is how long one item took.
type Arrival struct {
	commit   time.Time
	Claimed  time.Duration // from the commit to the execution of the claim
	Arrived  time.Duration // from the commit to the first request at the provider
	taken    time.Duration // from the commit to the request that the provider has billed, if there is one
	Accepted time.Duration // from the commit to that of the acceptance; 0 if it isn't accepted
	Billed   int           // how often, by the sandbox's ledger
	requests int           // that had the item
	streamed bool          // by the meter event stream
	Customer string
}

// Arrivals returns the arrivals of the items with this name. They count from the commit's own time, which Postgres
// takes before it makes the commit durable. So the latency includes a time in which nobody could see the item yet. The
// log tells the relay the same time.
func (r *Rig) Arrivals(ctx context.Context, p *Provider, name string) ([]Arrival, error) {
	rows, err := r.Pool.Query(ctx, `
SELECT 'weir_' || encode(o.identity, 'hex'), pg_xact_commit_timestamp(o.xmin), d.first_attempt_at,
       CASE WHEN d.state = 'accepted' THEN pg_xact_commit_timestamp(d.xmin) END,
       o.payload->>'customer'
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id)
 WHERE starts_with(o.subject_ref, $1)
   AND o.subject_ref ~ ('^' || $1 || ':[0-9]+$')`, r.Prefix+name)
	var all []Arrival
	var identifier, customer string
	var commit time.Time
	var claimed, settled *time.Time
	err = fetch.Of("read commit times", rows, err).Each([]any{&identifier, &commit, &claimed, &settled, &customer}, func() error {
		entry, _ := p.Entry(identifier)
		a := Arrival{commit: commit, Arrived: entry.FirstReceived.Sub(commit), Billed: entry.Billed, Customer: customer}
		a.taken = entry.AcceptedAt.Sub(commit)
		a.requests = entry.Received
		a.streamed = entry.Route == sandbox.RouteStream
		if claimed != nil {
			a.Claimed = claimed.Sub(commit)
		}
		if settled != nil {
			a.Accepted = settled.Sub(commit)
		}
		all = append(all, a)
		return nil
	})
	return all, err
}

// Producers is how many connections commit items, so that one slow commit doesn't delay the next ones.
const Producers = 4

// Produced is the result of a producer.
type Produced struct {
	from, to time.Time
	Late     time.Duration // the most that a commit began after its intended time
}
