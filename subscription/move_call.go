package subscription

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

// request has the arguments of weir.move_next.
type request struct {
	subscription string
	pageSize     int
	history      *string        // no row is moved in another one; nil: the one in weir.home
	messageLanes []string       // for weir.vet
	emptiedAgo   *time.Duration // no row was pending then, except in held lines
	usual        bool           // try the usual move first
	carried

	// crowded says that dead rows pile up. The move then returns running and basis, and seldom writes its counts.
	crowded bool
	// announced has the primary keys of the only rows to look at. The move searches instead if this is nil, if its basis
	// isn't this one, or if one of the transactions in unannounced has ended. Either way it checks that no announced row is
	// a draft. If unannounced is nil, the rows are the first of a backlog: they need no check, and more may follow.
	announced   []string
	unannounced []int64
	basis       string
}

// carried is what one move passes on to the next.
type carried struct {
	place            pgtype.TID // of the entry in weir.outbox_tables
	uncountedItems   int64      // these two are still to be added to the entry's counts
	uncountedSkipped int64
}

// reply has the results of weir.move_next.
type reply struct {
	Result
	carried

	// outcome is done, more (call it again at once), busy (another relay is moving), copy or unknown.
	outcome   string
	table     uint32
	usual     bool // it was the usual move
	reached   int  // rows that it has dealt with
	ids       []int64
	lanes     []string // of each of ids
	unmatched string   // the setting
	repeated  int64    // items that were there already
	holding   bool     // rows are held, now or from before

	searched    bool
	wastedPages int64    // that a search has read beyond one for each row
	keyColumns  []string // by which rows can be announced; nil if they can't, or if it has found a draft
	running     []int64  // the transactions that were running before it looked
	basis       string   // see weir.move_basis; "" if the move has changed the held lines
}

const moveSQL = `
SELECT place, uncounted_items, uncounted_skipped, outcome, relation, timed, quiet, coalesce(reached, 0), ids, lanes,
       skipped, coalesce(unmatched, ''), repeated, held, holding IS TRUE,
       wasted_pages IS NOT NULL, coalesce(wasted_pages, 0), key_columns, running, coalesce(basis, ''), usual
  FROM weir.move_next($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13)`

// moveTimeout ends a move whose settings' SQL hangs.
const moveTimeout = time.Minute

// call makes one move. After an error nothing has changed, or everything has: if the connection broke before the answer.
func (q request) call(ctx context.Context, db DB) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	var r reply
	into := []any{
		&r.place, &r.uncountedItems, &r.uncountedSkipped, &r.outcome, &r.table, &r.timed, &r.quiet, &r.reached, &r.ids, &r.lanes,
		&r.Skipped, &r.unmatched, &r.repeated, &r.Held, &r.holding,
		&r.searched, &r.wastedPages, &r.keyColumns, &r.running, &r.basis, &r.usual,
	}
	err := queryRow(ctx, db, into, moveSQL, q.subscription, q.pageSize, q.history, q.messageLanes, q.emptiedAgo,
		q.place, q.crowded, q.uncountedItems, q.uncountedSkipped, q.announced, q.unannounced, q.basis, q.usual)
	r.Items = int64(len(r.ids))
	r.More = r.outcome == "more"
	return r, err
}
