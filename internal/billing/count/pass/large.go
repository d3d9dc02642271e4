package pass

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// large keeps a large transaction of weir.usage from delaying the others. The cursor lists it as running, as it does
// unmapped ones, while a sum adds up its rows beside the cuts. A later cut folds that sum instead of the rows.
//
// Only the cursor is stored. Any relay may count a listed transaction from its rows, and does if the sum has failed.
//
// Other usage still waits if the transaction:
//
//   - is in an attached table, or in a backlog from a time without a relay, or is counted by weir run --once;
//   - has more than about 30,000 combinations of tenant, meter, window, dimensions and unique key;
//   - has an unknown meter, or a window with rows on both sides of an edge;
//   - isn't counted yet when the meters change, or the destination of a tenant with a "max" or "unique" meter.
type large struct {
	rows  int       // a transaction with more is large; 0: none is, since nobody runs sums
	sum   *sum      // the latest one
	since time.Time // since when cuts have left some out
}

// LargeRows take a cut about a fifth of a second.
const LargeRows = 250_000

// sumPatience is how long cuts wait for another relay's sum, before they count the rows themselves.
const sumPatience = time.Minute

// division is what a cut does with the large transactions that it has found.
type division struct {
	waiting []uint64 // it leaves these out
	summed  *grouped // it folds this instead of its transactions' rows; nil: there is none
	early   []uint64 // it counts these before it ends the windows of changed destinations
	summing bool     // a sum was still running, and stays for a later cut
}

// largeSQL takes lookSQL, the transactions that were running, the range of all ids, and the most rows of one that isn't
// large. It asks for the order of the index, so that it stops there: a bitmap would have all of them.
const largeSQL = `
SELECT work.*,
       ARRAY(SELECT id::text::bigint
               FROM unnest('{%[2]s}'::xid8[] || work.first::text::xid8) id
              WHERE (SELECT xact FROM weir.usage
                      WHERE xact >= '%[3]d' AND xact < '%[4]d' AND xact BETWEEN id AND id
                      ORDER BY xact OFFSET %[5]d LIMIT 1) IS NOT NULL)
  FROM (%[1]s OFFSET 0) work (first)`

// withLarge adds the large transactions that a cut would count to its look for work. To measure them all would cost a
// sixth of counting. But a large one takes long: an earlier cut has seen it running, or nothing else has committed and it
// is the first.
func withLarge(look string, rows int, from, to cursor.Snapshot) string {
	if rows == 0 {
		return `SELECT *, NULL::bigint[] FROM (` + look + `) work`
	}
	lowest := slices.Min(append([]uint64{from.Xmax}, from.Running...))
	return fmt.Sprintf(largeSQL, look, cursor.List(from.Running), lowest, to.Xmax, rows)
}

// divide decides about the transactions that a cut in a history has found. No window emits while one of them waits. So
// if windows are wanted, the cut after a sum leaves none out: else large transactions in a row would stop all billing.
func (l *large) divide(found []uint64, history string, wanted bool) (d division) {
	s := l.sum
	if s != nil && s.running() {
		return division{waiting: found, summing: true}
	}
	if s == nil || errors.Is(s.err, ErrSumming) && time.Since(l.since) < sumPatience {
		return division{waiting: found}
	}
	if s.err != nil {
		return division{}
	}
	// ONLY IF THIS CUT WOULD COUNT THEM ALL: another relay may have done so, and a failover gives their ids to others.
	if s.history == history && len(without(s.ids, found)) == 0 {
		d.summed, found = &s.grouped, without(found, s.ids)
	}
	if !wanted {
		d.waiting = found
	}
	return d
}

// movesSQL says whether a destination may have changed for a maximum or for unique keys.
const movesSQL = `
SELECT EXISTS (SELECT FROM weir.flushes f
                WHERE done_at IS NULL AND edge = 'infinity'
                  AND CASE tenant_key WHEN '' THEN EXISTS (SELECT FROM weir.windows WHERE aggregate IN ('max', 'unique'))
                      ELSE EXISTS (SELECT FROM weir.windows w WHERE w.tenant_key = f.tenant_key AND aggregate IN ('max', 'unique')) END)`

// plan returns what a cut from a snapshot does with large transactions.
func (l *large) plan(ctx context.Context, tx pgx.Tx, history string, from cursor.Snapshot, w work) (division, error) {
	d := l.divide(w.large, history, w.due || w.flush)
	if l.sum == nil || !w.flush {
		return d, nil
	}
	// Those meters move right after their counted usage. What was left out before the change belongs to the old destination.
	var moves bool
	if err := tx.QueryRow(ctx, movesSQL).Scan(&moves); err != nil {
		return d, fmt.Errorf("look for changed destinations: %w", err)
	}
	if moves {
		d.early = both(both(l.sum.ids, w.large), from.Running)
		d.waiting = without(d.waiting, d.early)
	}
	return d, nil
}

// leaveOutLarge takes the large transactions out of the pass that have to wait for their sum.
func (p *pass) leaveOutLarge(ctx context.Context) (err error) {
	p.large, err = p.cutter.large.plan(ctx, p.tx, p.cursor.history, p.from, p.work)
	if err != nil {
		return err
	}
	if slices.Contains(p.large.waiting, p.work.first) {
		p.from.Xmax = p.work.first + 1 // no rows are visible before it
	}
	p.from = p.from.Ending(p.large.waiting)
	p.done.Large = len(p.large.waiting) > 0 || p.source == store.Own && p.cutter.round.Withholds
	return nil
}

// foldBeforeMoves counts the large transactions that belong to a tenant's old destination.
func (p *pass) foldBeforeMoves(ctx context.Context, a store.Aside) error {
	if len(p.large.early) == 0 {
		return nil
	}
	return p.foldFrom(ctx, a, cursor.Snapshot{Xmax: p.to.Xmax, Running: p.large.early}, false)
}

// committed notes what a cut has done, and prepares the sum of the transactions that it has left out.
func (l *large) committed(d division) {
	if len(d.waiting) == 0 {
		l.since = time.Time{}
	} else if l.since.IsZero() {
		l.since = time.Now()
	}
	if d.summing {
		return
	}
	if l.sum = nil; len(d.waiting) > 0 {
		l.sum = &sum{ids: d.waiting, done: make(chan struct{})}
	}
}

// forget drops a sum that has ended. A cut that finds nothing to do has no use for it.
func (l *large) forget() {
	l.since = time.Time{}
	if l.sum != nil && !l.sum.running() {
		l.sum = nil
	}
}

// fail has the next cut read the rows of a sum that has ended, since that sum may be why a cut has failed.
func (l *large) fail(err error) {
	if l.sum != nil && !l.sum.running() {
		l.sum.err = err
	}
}

// busy reports whether somebody is running a sum.
func (l *large) busy() bool { return l.sum != nil && l.sum.taken && l.sum.running() }

// next returns the sum that the caller has to run, or nil.
func (l *large) next() *sum {
	if l.sum == nil || l.sum.taken {
		return nil
	}
	l.sum.taken = true
	return l.sum
}
