package subscription

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/handover"
)

// moveTimeout ends a move whose settings' SQL hangs.
const moveTimeout = time.Minute

var (
	// errDeclined says that a way has changed nothing, and that a search has to follow.
	errDeclined = errors.New("the move has declined")
	// errCopy says that the database is a copy, in which no row is moved.
	errCopy       = errors.New("the database is a copy")
	errNotApplied = errors.New("the settings of this outbox table aren't applied to the database, so no row is sent: run " +
		"weir migrate up, as docs/relay/own-outbox.md shows")
)

// tableLockedError reports that a move has given way to a lock on a whole table, as of a migration. It is an ErrBusy.
type tableLockedError struct{}

func (tableLockedError) Is(target error) bool { return target == ErrBusy }

func (tableLockedError) Error() string {
	return "another transaction has locked your outbox table or weir.outbox: end that transaction"
}

// request has the arguments that every way's function begins with.
type request struct {
	subscription string
	pageSize     int
	history      *string        // no row is moved in another one; nil: the one in weir.home
	emptiedAgo   *time.Duration // no row was pending then, except in held lines
	place        pgtype.TID     // of the entry in weir.outbox_tables, as the latest move has left it

	uncounted counts // for the careful ways

	lane    string            // of mailbox
	mailbox *handover.Mailbox // where the move is offered first; may be nil
}

// counts are still to be added to the entry in weir.outbox_tables.
type counts struct{ items, skipped int64 }

// moved is what a move has done.
type moved struct {
	place   pgtype.TID
	outcome string // done, more, declined, busy, copy or unknown
	reached int    // rows that it has dealt with
	ids     []int64
	lanes   []string // of each of ids

	toldLane string // has run the move, and so knows of its items

	took    time.Duration // its statement
	outside time.Duration // what the call has taken outside of its statement: the network, and the commit

	// The careful ways also return these.
	uncounted counts
	unsent    unsent
	holding   bool // rows are held, now or from before
}

// unsent is about the rows that a move has made no new item of.
type unsent struct {
	Held     []Row `json:"held"`
	Repeated int64 `json:"repeated"` // items that were there already
	Skipped  int64 `json:"skipped"`
}

func (r moved) more() bool { return r.outcome == "more" }

// byLane returns the new items of each lane.
func (r moved) byLane() map[string][]int64 {
	byLane := map[string][]int64{}
	for i, id := range r.ids {
		byLane[r.lanes[i]] = append(byLane[r.lanes[i]], id)
	}
	return byLane
}

func (r moved) result() Result {
	return Result{Items: int64(len(r.ids)), Skipped: r.unsent.Skipped, Held: r.unsent.Held, More: r.more()}
}

// findings are what a move that has read the table knows about it.
type findings struct {
	table       uint32
	timed       bool  // as in Result
	quiet       bool  // as in Result
	wastedPages int64 // that it has read beyond one for each row

	// Only a search returns these, and the last two only for a bloated table.
	keyColumns  []string // by which rows can be looked up; nil if they can't, or if it has found a draft
	running     []int64  // the transactions that were running before it looked
	fingerprint string   // see weir.move_fingerprint; "" if the move may have changed the held lines
}

// decline is why the usual move has changed nothing.
type decline struct {
	cause     string // held, or one of those in usual_function_sql.sql
	errorCode string // the SQLSTATE of the cause error
}

// The columns that all ways return, that the careful ones add, and that those add which read the table.
const (
	movedColumns    = `place, outcome, coalesce(reached, 0), ids, lanes, clock_timestamp() - transaction_timestamp()`
	carefulColumns  = movedColumns + `, uncounted_items, uncounted_skipped, coalesce(unsent, '{}'), holding IS TRUE`
	findingsColumns = `coalesce(relation, 0), timed IS TRUE, quiet IS TRUE, coalesce(wasted_pages, 0)`
)

const usualSQL = `
SELECT ` + movedColumns + `, ` + findingsColumns + `, coalesce(cause, ''), coalesce(error_code, '')
  FROM weir.move_usual($1, $2, $3, $4, $5)`

func (q request) usual(ctx context.Context, db DB) (r moved, f findings, d decline, err error) {
	results := []any{&f.table, &f.timed, &f.quiet, &f.wastedPages, &d.cause, &d.errorCode}
	err = q.call(ctx, db, usualSQL, nil, &r, results)
	return r, f, d, err
}

const searchSQL = `
SELECT ` + carefulColumns + `, ` + findingsColumns + `, key_columns, running, coalesce(fingerprint, '')
  FROM weir.move_searched($1, $2, $3, $4, $5, $6, $7, bloated => $8, new_keys => $9)`

// search also makes sure that none of the rows with the primary keys newKeys is a draft.
func (q request) search(ctx context.Context, db DB, bloated bool, newKeys []string) (r moved, f findings, err error) {
	results := []any{&f.table, &f.timed, &f.quiet, &f.wastedPages, &f.keyColumns, &f.running, &f.fingerprint}
	err = q.callCarefully(ctx, db, searchSQL, []any{bloated, newKeys}, &r, results)
	return r, f, err
}

const announcedSQL = `
SELECT ` + carefulColumns + `, running, blocked IS TRUE
  FROM weir.move_announced($1, $2, $3, $4, $5, $6, $7, keys => $8, unannounced => $9, fingerprint => $10)`

// lookUp is the result of a move that has looked up rows by their primary keys.
type lookUp struct {
	moved
	blocked bool    // it has held a line, so the fingerprint has changed
	running []int64 // only for announced rows: the transactions that were running before it looked
}

func (q request) announced(ctx context.Context, db DB, keys []string, unannounced []int64, fingerprint string) (r lookUp, err error) {
	err = q.callCarefully(ctx, db, announcedSQL, []any{keys, unannounced, fingerprint}, &r.moved, []any{&r.running, &r.blocked})
	return r, err
}

const listedSQL = `
SELECT ` + carefulColumns + `, blocked IS TRUE
  FROM weir.move_listed($1, $2, $3, $4, $5, $6, $7, keys => $8, fingerprint => $9)`

func (q request) listed(ctx context.Context, db DB, keys []string, fingerprint string) (r lookUp, err error) {
	err = q.callCarefully(ctx, db, listedSQL, []any{keys, fingerprint}, &r.moved, []any{&r.blocked})
	return r, err
}

// callCarefully is call for a statement that begins with carefulColumns.
func (q request) callCarefully(ctx context.Context, db DB, sql string, arguments []any, r *moved, results []any) error {
	arguments = slices.Concat([]any{q.uncounted.items, q.uncounted.skipped}, arguments)
	results = slices.Concat([]any{&r.uncounted.items, &r.uncounted.skipped, &r.unsent, &r.holding}, results)
	return q.call(ctx, db, sql, arguments, r, results)
}

// call makes one move with a way's own arguments and results. It returns nil if the move has looked at the table. After an
// error nothing has changed, or everything has: if the connection broke before the answer.
func (q request) call(ctx context.Context, db DB, sql string, arguments []any, r *moved, results []any) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	arguments = slices.Concat([]any{q.subscription, q.pageSize, q.history, q.emptiedAgo, q.place}, arguments)
	results = slices.Concat([]any{&r.place, &r.outcome, &r.reached, &r.ids, &r.lanes, &r.took}, results)
	began := time.Now()
	err := q.mailbox.Offer(handover.Job{
		SQL: sql, Args: arguments, Into: results,
		IDs: func() []int64 { return r.byLane()[q.lane] },
	})
	if errors.Is(err, handover.ErrNotRun) {
		err = queryRow(ctx, db, results, sql, arguments...)
	} else {
		r.toldLane = q.lane
	}
	r.outside = time.Since(began) - r.took
	if pgerr.Is(err, "55P03") { // lock_not_available
		return tableLockedError{}
	}
	if err != nil {
		return fmt.Errorf("move rows into weir's outbox: %w", err)
	}
	switch r.outcome {
	case "declined":
		return errDeclined
	case "busy":
		return ErrBusy
	case "copy":
		return errCopy
	case "unknown":
		return errNotApplied
	}
	return nil
}
