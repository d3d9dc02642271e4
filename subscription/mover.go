package subscription

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
)

// NewMover returns a follower that empties the outbox table of the named subscription. After each move it calls
// enqueued, unless that is nil, with the ids of each lane's new items.
func NewMover(db DB, name string, config Config, log *slog.Logger, enqueued func(lane string, ids []int64)) *Follower {
	f := NewFollower(db, name, config, log)
	m := mover{follower: f, db: db, name: name, enqueued: enqueued}
	f.cut = m.move
	return f
}

// Table returns the OID of the outbox table that the follower empties. It is 0 before the first move, and for a
// subscription with a mark.
func (f *Follower) Table() uint32 { return f.table.Load() }

// mover is the cut of a follower whose subscription is an outbox table.
type mover struct {
	follower *Follower
	db       DB
	name     string
	enqueued func(lane string, ids []int64)
}

const (
	// moveTimeout ends a move whose settings' SQL hangs.
	moveTimeout = time.Minute
	// longestRest limits the pause in which rows gather for the next move.
	longestRest = 5 * time.Millisecond
)

var errNotApplied = errors.New("the database doesn't have its settings: run weir migrate up, as docs/relay/own-outbox.md shows")

// tableLockedError reports that a move has given way to a lock on a whole table, as of a migration. It is an ErrBusy.
type tableLockedError struct{}

func (tableLockedError) Is(target error) bool { return target == ErrBusy }

func (tableLockedError) Error() string {
	return "another transaction has locked its table or weir.outbox: end that transaction"
}

const moveSQL = `
SELECT outcome, relation, timed, quiet, ids, lanes, skipped, repeated, held
  FROM weir.move_rows($1)`

// move moves the next page of pending rows. After an error nothing has changed, or everything has: if the connection
// broke before the answer.
func (m mover) move(ctx context.Context) (Result, error) {
	var (
		done     Result
		outcome  string
		table    uint32
		ids      []int64
		lanes    []string
		repeated int64
	)
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	into := []any{&outcome, &table, &done.timed, &done.quiet, &ids, &lanes, &done.Skipped, &repeated, &done.Held}
	err := queryRow(limited, m.db, into, moveSQL, m.name)
	switch {
	case pgerr.Is(err, "55P03"): // lock_not_available
		return Result{timed: m.follower.latest.timed}, tableLockedError{}
	case err != nil:
		return Result{}, fmt.Errorf("move rows: %w", err)
	case outcome == "unknown":
		return Result{}, errNotApplied
	}
	m.follower.table.Store(table)
	if outcome == "busy" {
		return Result{timed: done.timed}, ErrBusy
	}
	done.Items = int64(len(ids))
	done.More = outcome == "more"
	m.announce(ids, lanes)
	if repeated > 0 {
		m.follower.log.Warn("pending rows had their items already, which aren't sent again", "items", repeated,
			"hint", "a row that is set back to pending keeps its identity; if these are new rows, the setting key or subject_ref repeats")
	}
	// Most of a small move's cost is the same for any number of rows. So once rows arrive faster than one for each
	// move, the database gets half as much time for itself, and the moves grow.
	if !done.More && len(ids) > 1 {
		_ = wait.For(ctx, min(time.Since(began)/2, longestRest)) // the caller notices the end of ctx
	}
	return done, nil
}

// announce passes the new items on, lane by lane.
func (m mover) announce(ids []int64, lanes []string) {
	if m.enqueued == nil {
		return
	}
	byLane := map[string][]int64{}
	for i, id := range ids {
		byLane[lanes[i]] = append(byLane[lanes[i]], id)
	}
	for lane, ids := range byLane {
		m.enqueued(lane, ids)
	}
}
