package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/wait"
)

// meterUsage is a producer of make torture: it commits n transactions with raw usage of the last hours, some of it
// late, some negative.
func (w *world) meterUsage(ctx context.Context, producer uint64, n int) error {
	r := rand.New(rand.NewPCG(w.plan.Seed, producer))
	for range n {
		if err := wait.For(ctx, upTo(r, 60*time.Millisecond)); err != nil {
			return err
		}
		if err := w.meterOnce(ctx, r); err != nil {
			return fmt.Errorf("usage: %w", err)
		}
	}
	return nil
}

// usageMeter is the meter of the raw usage. Its items go to a lane of their own that accepts everything, so the other
// checks don't meet them.
const usageMeter = "calls"

// metered is the raw usage that producers have committed.
type metered struct {
	mu          sync.Mutex
	rows, value int

	begun atomic.Int64 // transactions
}

func (m *metered) add(values []int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range values {
		m.rows++
		m.value += v
	}
}

// meterOnce runs one transaction, which may roll back in part or whole, stay open over several cuts, or be prepared.
func (w *world) meterOnce(ctx context.Context, r *rand.Rand) error {
	prepare := r.IntN(8) == 0
	if prepare {
		w.mend.Lock() // a prepared transaction keeps the database from being copied
		defer w.mend.Unlock()
	}
	linger, end := pick(r, 0, 0, 0, upTo(r, time.Second)), pick(r, "COMMIT", "COMMIT", "COMMIT", "ROLLBACK")
	kept := values(r, pick(r, 1, 5, 200))
	statements := []string{insertUsage(r, kept)}
	for range r.IntN(3) {
		more := values(r, 3)
		statements = append(statements, "SAVEPOINT s", insertUsage(r, more))
		if r.IntN(2) == 0 {
			statements = append(statements, "ROLLBACK TO s")
		} else {
			kept = append(kept, more...)
		}
	}
	committed, err := w.transact(ctx, strings.Join(statements, "; "), linger, end, prepare)
	if committed {
		w.metered.add(kept)
	}
	return err
}

// transact runs statements in a transaction that stays open for a while, and reports whether it has committed. Raw usage
// has no identity, so nobody may repeat it. If a strike hides the outcome, the transaction's receipt tells: the server
// may give the transaction's id to another one after a crash.
func (w *world) transact(ctx context.Context, statements string, linger time.Duration, end string, prepare bool) (committed bool, err error) {
	id := fmt.Sprintf("'%s %d'", w.database, w.metered.begun.Add(1))
	steps := []string{"BEGIN", "INSERT INTO public.receipts VALUES (" + id + ")", statements}
	if prepare {
		steps = append(steps, "PREPARE TRANSACTION "+id)
		end += " PREPARED " + id
	}
	err = w.app.Load().AcquireFunc(ctx, func(conn *pgxpool.Conn) error {
		for _, sql := range steps {
			if _, err := conn.Exec(ctx, sql); err != nil {
				return err
			}
		}
		if err := wait.For(ctx, linger); err != nil {
			return err
		}
		_, err := conn.Exec(ctx, end)
		return err
	})
	if err == nil {
		return strings.HasPrefix(end, "COMMIT"), nil
	}
	w.journal.note("a transaction with usage broke: %v", err)
	err = wait.Until(ctx, 10*time.Millisecond, func() (bool, error) {
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if prepare {
			_, _ = w.db().Exec(bounded, "COMMIT PREPARED "+id) // there may be none
		}
		// This waits for the transaction, and keeps it from committing later.
		// The row that it finds may also be that of its own last try, whose response was lost.
		err := w.db().QueryRow(bounded, "INSERT INTO public.receipts VALUES ("+id+", false) ON CONFLICT (id) DO UPDATE SET id = excluded.id RETURNING committed").Scan(&committed)
		return err == nil, nil
	})
	return committed, err
}

// use commits one row of a tenant's usage, and fails if a strike prevents it.
func (w *world) use(ctx context.Context, tenant string, value int, ago time.Duration) error {
	committed, err := w.transact(ctx, fmt.Sprintf(`INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('%s', '%s', %d, now() - interval '%d seconds')`,
		tenant, usageMeter, value, int(ago.Seconds())), 0, "COMMIT", false)
	if err != nil {
		return err
	}
	if !committed {
		return fmt.Errorf("%w: the usage didn't commit", errMissed)
	}
	w.metered.add([]int{value})
	return nil
}

func values(r *rand.Rand, n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = r.IntN(1000) - 100
	}
	return all
}

func insertUsage(r *rand.Rand, values []int) string {
	rows := make([]string, len(values))
	for i, v := range values {
		rows[i] = fmt.Sprintf("('t%d', '%s', %d, now() - interval '%d minutes')", r.IntN(3), usageMeter, v, 61+r.IntN(180))
	}
	return "INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES " + strings.Join(rows, ", ")
}
