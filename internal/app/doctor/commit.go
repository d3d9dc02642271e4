package doctor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/base/units"
)

// commit is the check of weir doctor that a commit completes. If a synchronous standby is gone, everything else works,
// but no commit ends.
func (d *Doctor) commit(ctx context.Context) {
	const check = "commit"
	done := make(chan error, 1)
	trying, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	crash.Go(func() { done <- server.TryCommit(trying, d.db) })
	select {
	case err := <-done:
		if err != nil {
			d.add(check, Fail, Explain(err), "fails: %s", pgerr.Text(err))
			return
		}
		d.ok(check, "completes")
	case <-time.After(5 * time.Second):
		waits, standbys, err := server.Unacknowledged(ctx, d.db)
		switch {
		case d.failed(check, err):
		case waits > 0:
			stalled := &server.UnacknowledgedError{Standbys: standbys}
			d.add(check, Fail, stalled.Fix(), "%v", stalled)
		default:
			d.add(check, Fail, "look up the wait_event of weir's sessions in pg_stat_activity", "takes longer than 5 seconds")
		}
	}
}

// culprit returns which transaction is in the way, and the statement that ends it: the one with the greatest weight, and of these
// the oldest. If there is none, end is otherwise.
func (d *Doctor) culprit(ctx context.Context, weight func(locks.Transaction) int, otherwise string) (who, end string) {
	found, err := locks.Transactions(ctx, d.db)
	most := 0
	for _, t := range found {
		if n := weight(t); err == nil && n > most {
			most, who, otherwise = n, ": "+t.String(), t.End
		}
	}
	return who, otherwise
}

// longTransaction is the age from which doctor reports a transaction.
const longTransaction = 10 * time.Minute

// longTransactions looks for transactions that are older than limit. They hold back vacuum, and the creation of a slot.
func (d *Doctor) longTransactions(ctx context.Context, limit time.Duration) {
	const check = "transactions"
	found, err := locks.Transactions(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	if len(found) == 0 || found[0].Age <= limit {
		d.ok(check, "none has been open for longer than %s", units.Duration(limit))
	}
	for _, t := range found[:min(3, len(found))] {
		if t.Age > limit {
			d.add(check, Warn, t.End+", and find out why it stays open",
				"%v: this transaction holds back vacuum, and a new replication slot would wait for it", t)
		}
	}
}
