package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Flush writes the checkpoint to its row now, and raises Confirmed to its position. The write is fenced: it changes the
// row only if the slot, system identifier and timeline match, and never moves the position backwards.
func (c *Counter) Flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	if err := c.writing.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("checkpoint: write: wait for the previous write: %w", err)
	}
	defer c.writing.Release(1)
	c.mu.Lock()
	v := Checkpoint{Source: c.source, LSN: c.at, Counts: c.counts.Clone(), Inexact: c.inexact != 0}
	dirty := c.dirty
	c.dirty = false
	behind := c.at > c.confirmed
	c.mu.Unlock()
	if !behind && !dirty {
		return nil
	}
	err := c.write(ctx, v)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil:
		c.dirty = c.dirty || dirty
	case c.source == v.Source:
		c.confirmed = max(c.confirmed, v.LSN)
		c.written = time.Now()
	}
	return err
}

// errSuperseded reports that another relay has created a new slot and counted the table again. This counter must not
// confirm any position, and its stream is about to lose its slot. Test with errors.Is.
var errSuperseded = errors.New("checkpoint: the saved WAL position in weir.checkpoints belongs to another slot now, " +
	"or is ahead of this relay")

// rowTimeout limits the time of a statement on one row.
const rowTimeout = 15 * time.Second

// Run writes the row after transactions, at most once a second, until ctx ends.
func (c *Counter) Run(ctx context.Context) error {
	lastLogged := ""
	defer c.setFailed(nil)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.due:
		}
		err := c.Flush(ctx)
		if ctx.Err() == nil {
			c.setFailed(err)
		}
		switch {
		case err == nil || ctx.Err() != nil:
			lastLogged = ""
		case errors.Is(err, errSuperseded):
			// Don't wake: a retry is useless until the stream has moved on.
			if err.Error() != lastLogged {
				c.log.Warn("checkpoint not written", "error", err)
			}
			lastLogged = err.Error()
		case lastLogged == "failure "+pgerr.State(err): // logged already; compared by SQLSTATE, since the text may vary
			c.wake()
		default:
			c.log.Error("checkpoint not written", "error", err, "hint", "weir keeps retrying, and logs this once; "+
				"meanwhile the server keeps WAL, so watch its disk")
			lastLogged = "failure " + pgerr.State(err)
			c.wake()
		}
		if wait.For(ctx, c.interval) != nil {
			return nil
		}
	}
}

// notPromotedSQL is true unless the server has moved on from the timeline $3. It is needed because after a failover,
// the pool connects to the new primary while the counter still has counts and a position from commits that were lost.
const notPromotedSQL = `('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int <= $3::int`

// synchronousSQL makes the commit wait for the disk and the synchronous standbys, whatever the role's
// synchronous_commit is. The stream confirms the position afterwards, and the server may mistake that for a synchronous
// standby's confirmation. So the real standbys must have the position first: see replication/synchronous.go.
const synchronousSQL = `set_config('synchronous_commit', 'on', true)`

func (c *Counter) write(ctx context.Context, v Checkpoint) error {
	text, err := json.Marshal(v.Counts.Nested())
	if err != nil {
		return fmt.Errorf("checkpoint: write: %w", err)
	}
	var lag time.Duration
	if c.Lag != nil {
		lag = c.Lag()
	}
	tag, err := c.db.Exec(ctx, `
UPDATE weir.checkpoints
   SET lsn = $4::text::pg_lsn,
       counts = $5::text::jsonb,
       inexact = $6,
       updated_at = clock_timestamp() - $7 * interval '1 second'
  FROM `+synchronousSQL+`
 WHERE slot = $1
   AND system_identifier = $2
   AND timeline = $3
   AND lsn <= $4::text::pg_lsn
   AND `+notPromotedSQL, v.Source.Slot, v.Source.SystemID, v.Source.Timeline, v.LSN.String(), string(text), v.Inexact, lag.Seconds())
	if err != nil {
		return fmt.Errorf("checkpoint: write: %w", err)
	}
	if tag.RowsAffected() == 0 {
		return c.restore(ctx, v, string(text))
	}
	return nil
}

// restore inserts the row again if somebody has deleted it. It inserts nothing if the slot was confirmed beyond this
// counter's position, since that means that another relay has the slot.
func (c *Counter) restore(ctx context.Context, v Checkpoint, counts string) error {
	tag, err := c.db.Exec(ctx, `
INSERT INTO weir.checkpoints (slot, system_identifier, timeline, lsn, counts, inexact)
SELECT $1::text, $2::text, $3::int, $4::text::pg_lsn, $5::text::jsonb, $6::bool
  FROM `+synchronousSQL+`
 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1::text AND confirmed_flush_lsn > $4::text::pg_lsn)
   AND `+notPromotedSQL+`
    ON CONFLICT (slot) DO NOTHING`, v.Source.Slot, v.Source.SystemID, v.Source.Timeline, v.LSN.String(), counts, v.Inexact)
	if err != nil {
		return fmt.Errorf("checkpoint: restore: %w", err)
	}
	if tag.RowsAffected() == 0 {
		return fmt.Errorf("%w: if this relay reads the WAL and the error stays, run DELETE FROM weir.checkpoints WHERE slot = '%s'. "+
			"That is safe: the relay inserts the row again",
			errSuperseded, v.Source.Slot)
	}
	c.log.Warn("deleted row of weir.checkpoints restored", "slot", v.Source.Slot)
	return nil
}

// setFailed stores the error of the latest write.
func (c *Counter) setFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = err
}

// Failed returns the error of the latest write of the row, or nil.
func (c *Counter) Failed() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed
}

// Rehearse tests whether a relay could write its checkpoint: it inserts a row for a slot that doesn't exist, and
// updates the row of slot. The caller, weir doctor, rolls tx back.
func Rehearse(ctx context.Context, tx pgx.Tx, slot string) error {
	_, err := tx.Exec(ctx, `
INSERT INTO weir.checkpoints (slot, system_identifier, timeline, lsn, counts)
VALUES ($1 || ' rehearsal', '0', 1, '0/1', '{}')
    ON CONFLICT (slot) DO UPDATE SET updated_at = clock_timestamp()`, slot)
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE weir.checkpoints SET updated_at = clock_timestamp() WHERE slot = $1`, slot)
	}
	return err
}

// undoLimit is the most steps that the undo log keeps. The log needn't be long: an audit learns its position only some
// milliseconds after the stream may have passed it.
const undoLimit = 1 << 18

// undoLog tells an audit the counts at a WAL position, even if the stream has already passed that position. While an
// audit runs, it keeps the latest changes of the counts, so that it can subtract them again. The Counter's mutex guards
// it.
type undoLog struct {
	audits      int             // running audits; 0: no step is kept
	limit       int             // the most steps to keep
	steps       []step          // in the order of the WAL
	discardedAt replication.LSN // the steps before this position have been discarded
	waiting     []waiter        // for positions that the stream has yet to reach
}

// step is the change of one count by one transaction.
type step struct {
	end      replication.LSN
	exporter string
	state    machine.State
	n        int64
}

// waiter waits for the counts at a position.
type waiter struct {
	at     replication.LSN
	counts chan machine.Counts
}

// add keeps a step.
func (t *undoLog) add(s step) {
	if t.audits == 0 {
		return
	}
	if len(t.steps) == t.limit {
		half := len(t.steps) / 2
		t.discardedAt = t.steps[half-1].end
		t.steps = append(t.steps[:0], t.steps[half:]...)
	}
	t.steps = append(t.steps, s)
}

// before sends counts to the waiters whose position is before next. Call it just before the counts advance to next.
func (t *undoLog) before(next replication.LSN, counts machine.Counts) {
	kept := t.waiting[:0]
	for _, w := range t.waiting {
		if w.at < next {
			w.counts <- counts.Clone()
		} else {
			kept = append(kept, w)
		}
	}
	t.waiting = kept
}

// ask returns a channel that receives the counts at the position at, either immediately or once the stream has reached
// it. counts are the current counts, and now is their position. The channel is closed without a value if the undo log
// doesn't reach back to at.
func (t *undoLog) ask(at, now replication.LSN, counts machine.Counts) <-chan machine.Counts {
	asked := make(chan machine.Counts, 1)
	switch {
	case at > now:
		t.waiting = append(t.waiting, waiter{at, asked})
	case at < t.discardedAt:
		close(asked)
	default:
		then := counts.Clone()
		for _, s := range t.steps {
			if s.end > at {
				then.Add(s.exporter, s.state, -s.n)
			}
		}
		asked <- then
	}
	return asked
}

// discard drops all steps, so that the log begins at the position at. It closes the waiters' channels without a value.
func (t *undoLog) discard(at replication.LSN) {
	for _, w := range t.waiting {
		close(w.counts)
	}
	t.waiting, t.steps, t.discardedAt = nil, nil, at
}
