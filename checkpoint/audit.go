package checkpoint

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// AuditResult is the result of an audit.
type AuditResult struct {
	LSN     replication.LSN
	Counted machine.Counts // in the table, as of LSN
	Tracked machine.Counts // by the counter, as of LSN
	// Drift is the sum of all differences between the two; 0 is exact.
	Drift int64
}

// errNotStreaming reports that the counter didn't reach the audit's WAL position, so there was nothing to compare the
// table's counts with. Test with errors.Is.
var errNotStreaming = errors.New("checkpoint: audit: this relay didn't read the WAL up to the audit's position: " +
	"run the audit on the relay that reads the WAL")

// ErrInterrupted reports that the counter started over during an audit: the stream reconnected, the table was
// truncated, or the audit took too long. Audit again. Test with errors.Is.
var ErrInterrupted = errors.New("checkpoint: audit: the relay began to count items anew during the audit: run the audit again")

// Audit counts the table as of one WAL position, waits until the stream has reached that position, and compares the
// result with the counter's counts. It adds the difference to the counter. That is right even if the stream has moved
// on, since the difference is the same at every later position.
//
// url must lead to the server itself, not to a pooler, since the position and the snapshot come from a temporary
// replication slot. Creating that slot waits for all running transactions; the slot is gone when Audit returns. A
// TRUNCATE that commits during the audit shows as drift, since it empties the table for older snapshots too. The counts
// are right again once the stream has read the TRUNCATE.
//
// Audit fails if ctx ends first, if the counter starts over (ErrInterrupted), or if the database returns an error.
func (c *Counter) Audit(ctx context.Context, url string) (AuditResult, error) {
	return c.audit(ctx, url, false)
}

// AuditOpen is a cheaper Audit that reads only the pending and leased items. Every item passes through these states, so
// a change that the stream misses or misreads usually shows in their counts. For the other states, Counted repeats the
// counter's own counts. AuditOpen corrects nothing: if it finds drift, call Audit.
func (c *Counter) AuditOpen(ctx context.Context, url string) (AuditResult, error) {
	return c.audit(ctx, url, true)
}

func (c *Counter) audit(ctx context.Context, url string, onlyOpen bool) (AuditResult, error) {
	if err := c.auditing.Acquire(ctx, 1); err != nil {
		return AuditResult{}, fmt.Errorf("checkpoint: audit: wait for the previous audit: %w", err)
	}
	defer c.auditing.Release(1)
	stop, ok := c.startUndoLog()
	if !ok {
		return AuditResult{}, errNotStreaming
	}
	defer stop()
	count := Count
	if onlyOpen {
		count = countOpen
	}
	r, err := c.recount(ctx, url, count)
	if err != nil {
		return AuditResult{}, fmt.Errorf("checkpoint: audit: %w", err)
	}
	select {
	case <-ctx.Done():
		return AuditResult{}, fmt.Errorf("%w (%w)", errNotStreaming, context.Cause(ctx))
	case tracked, ok := <-r.tracked:
		if !ok {
			return AuditResult{}, ErrInterrupted
		}
		for exporter := range tracked {
			for _, state := range machine.States {
				if onlyOpen && !state.Open() {
					r.counted.Add(exporter, state, tracked.Get(exporter, state))
				}
			}
		}
		f := AuditResult{LSN: r.at, Counted: r.counted, Tracked: tracked, Drift: drift(r.counted, tracked)}
		if onlyOpen {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.drift = f.Drift
		} else if !c.correct(f, r.generation) {
			return AuditResult{}, ErrInterrupted
		}
		return f, nil
	}
}

// recount has the table's counts at a WAL position, and a channel that receives the counter's counts at the same
// position.
type recount struct {
	at         replication.LSN
	counted    machine.Counts
	tracked    <-chan machine.Counts
	generation int // Counter.generation when tracked was requested
}

// recount creates a temporary slot, and counts the table in the slot's snapshot.
//
// THE ORDER: create the slot, ask the undo log for the slot's position, and only then count the table. The stream goes
// on during the count, and the undo log doesn't reach far back.
func (c *Counter) recount(ctx context.Context, url string, count countFunc) (r recount, err error) {
	conn, err := open(ctx, url)
	if err != nil {
		return r, fmt.Errorf("connect: %w", err)
	}
	name := "weir_audit_" + strings.ToLower(rand.Text()[:12])
	defer release(conn, name)
	slot, err := pglogrepl.CreateReplicationSlot(ctx, conn, name, "pgoutput",
		pglogrepl.CreateReplicationSlotOptions{Temporary: true, Mode: pglogrepl.LogicalReplication, SnapshotAction: "EXPORT_SNAPSHOT"})
	if err != nil {
		return r, fmt.Errorf("create temporary slot: %w", err)
	}
	if r.at, err = pglogrepl.ParseLSN(slot.ConsistentPoint); err != nil {
		return r, fmt.Errorf("create temporary slot: %w", err)
	}
	r.tracked, r.generation = c.await(r.at)
	if r.counted, err = c.count(ctx, slot.SnapshotName, count); err != nil {
		return r, fmt.Errorf("count: %w", err)
	}
	return r, nil
}

// startUndoLog makes the counter keep an undo log until stop is called. ok is false if the counter has no position yet.
func (c *Counter) startUndoLog() (stop func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.at == 0 {
		return nil, false
	}
	c.undo.audits++
	c.undo.discard(c.at)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.undo.audits--
		c.undo.discard(c.at)
	}, true
}

// await returns a channel that receives the counter's counts at a WAL position: see undoLog.ask.
func (c *Counter) await(at replication.LSN) (tracked <-chan machine.Counts, generation int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.undo.ask(at, c.at, c.counts), c.generation
}

// correct adds the difference that the audit found, unless the counter has started over since.
func (c *Counter) correct(f AuditResult, generation int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.generation != generation {
		return false
	}
	c.drift = f.Drift
	if c.inexact != 0 && c.inexact <= f.LSN {
		c.inexact, c.dirty = 0, true
	}
	for exporter := range union(f.Counted, f.Tracked) {
		for _, state := range machine.States {
			if d := f.Counted.Get(exporter, state) - f.Tracked.Get(exporter, state); d != 0 {
				c.counts.Add(exporter, state, d)
				c.dirty = true
			}
		}
	}
	if c.dirty {
		c.wake()
	}
	return true
}

// drift returns the sum of all differences between a and b.
func drift(a, b machine.Counts) (n int64) {
	for exporter := range union(a, b) {
		for _, state := range machine.States {
			d := a.Get(exporter, state) - b.Get(exporter, state)
			n += max(d, -d)
		}
	}
	return n
}

func union(a, b machine.Counts) machine.Counts {
	all := machine.Counts{}
	maps.Copy(all, a)
	maps.Copy(all, b)
	return all
}

// open opens a replication connection for creating a slot, which may wait for hours.
func open(ctx context.Context, url string) (*pgconn.PgConn, error) {
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	// The exported snapshot is an open transaction, so a timeout keeps a frozen relay from holding it for ever. A count
	// that takes longer than the timeout has imported the snapshot by then, and no longer needs this connection.
	conn, err := connect.DirectAsLogin(ctx, url, connect.LimitWait(map[string]string{}, connect.LongWait), func(c *pgx.ConnConfig) {
		c.RuntimeParams["replication"] = "database"
		// While the server waits for transactions, it doesn't notice that its client has gone. So send a cancel request
		// when the context ends.
		c.BuildContextWatcherHandler = func(c *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: c, DeadlineDelay: closeTimeout}
		}
	})
	if err != nil {
		return nil, err
	}
	return conn.PgConn(), nil
}

// closeTimeout limits the time to close a connection.
const closeTimeout = 5 * time.Second

// release drops the temporary slot and closes the connection. The server would drop the slot by itself, but only some
// time after release has returned.
func release(conn *pgconn.PgConn, slot string) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = pglogrepl.DropReplicationSlot(ctx, conn, slot, pglogrepl.DropReplicationSlotOptions{})
	_ = conn.Close(ctx)
}

// countFunc is Count or countOpen.
type countFunc func(context.Context, pgx.Tx, machine.Counts) error

// count counts items in the exported snapshot, however long that takes.
func (c *Counter) count(ctx context.Context, snapshot string, count countFunc) (machine.Counts, error) {
	counts := c.names()
	// The snapshot has to be set before the first query, and a pool may send one at the start of a transaction.
	options := pgx.TxOptions{BeginQuery: "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; " +
		"SET TRANSACTION SNAPSHOT '" + strings.ReplaceAll(snapshot, "'", "''") + "'"}
	err := pgx.BeginTxFunc(ctx, c.db, options, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `
SELECT set_config(name, '0', true) FROM pg_catalog.pg_settings WHERE name IN ('statement_timeout', 'transaction_timeout')`); err != nil {
			return err
		}
		if err := waitUntilVisible(ctx, tx); err != nil {
			return err
		}
		return count(ctx, tx, counts)
	})
	return counts, err
}

// endingSQL counts the transactions that the snapshot shows as committed, but that the server still lists as in
// progress.
const endingSQL = `
SELECT count(*)
  FROM pg_current_snapshot() s,
       generate_series(pg_snapshot_xmin(s)::text::bigint, pg_snapshot_xmax(s)::text::bigint - 1) x
 WHERE pg_visible_in_snapshot(x::text::xid8, s)
   AND pg_xact_status(x::text::xid8) = 'in progress'`

// waitUntilVisible waits until every transaction that the snapshot shows as committed has ended. No table may be read
// before that.
//
// A slot's snapshot is built from the WAL, and a commit is in the WAL a moment before the server marks the transaction
// as committed. If a row is read in that moment, its transaction looks rolled back, and the reader sets the hint bit
// that marks the row as dead, permanently and for all sessions. So a mere read would lose the item.
func waitUntilVisible(ctx context.Context, tx pgx.Tx) error {
	return wait.Until(ctx, time.Millisecond, func() (bool, error) {
		n, err := fetch.Value[int64](ctx, tx, "wait for commits", endingSQL)
		return n == 0, err
	})
}

// Count adds all items that tx sees to counts, also packed ones. It reads the whole table.
func Count(ctx context.Context, tx pgx.Tx, counts machine.Counts) error {
	if _, err := tx.Exec(ctx, "SET LOCAL enable_seqscan = on"); err != nil {
		return err
	}
	return addCounts(ctx, tx, counts, countAllSQL)
}

const (
	countAllSQL = `
SELECT exporter, state, sum(n)::bigint
  FROM (SELECT exporter, state, count(*) FROM weir.deliveries GROUP BY 1, 2
         UNION ALL
        SELECT exporter, unnest('{accepted,confirmed}'::text[]), unnest(ARRAY[sum(unconfirmed), sum(items - unconfirmed)])
          FROM weir.packs
         GROUP BY 1) c (exporter, state, n)
 GROUP BY 1, 2
 ORDER BY 3 DESC`

	countOpenSQL = `SELECT exporter, state, count(*) FROM weir.deliveries WHERE open GROUP BY 1, 2 ORDER BY 3 DESC`
)

// countOpen adds the pending and leased items.
func countOpen(ctx context.Context, tx pgx.Tx, counts machine.Counts) error {
	return addCounts(ctx, tx, counts, countOpenSQL)
}

func addCounts(ctx context.Context, tx pgx.Tx, counts machine.Counts, sql string) error {
	rows, _ := tx.Query(ctx, sql)
	var exporter string
	var state machine.State
	var n int64
	_, err := pgx.ForEachRow(rows, []any{&exporter, &state, &n}, func() error {
		counts.Add(counts.Name(exporter), state, n)
		return nil
	})
	return err
}
