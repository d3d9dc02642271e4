package pass

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// sum is the rows of some committed transactions of weir.usage, grouped as a fold would. Those rows never change. So it
// needs neither a cut's snapshot nor its lock, and it writes nothing.
type sum struct {
	grouped
	taken bool          // somebody runs it
	done  chan struct{} // closed when all but the ids is set

	history string
	err     error
}

var (
	ErrSumming = errors.New("another relay adds up large transactions")
	errGroups  = errors.New("the transactions have too many different tenants, meters and dimensions")
)

// groupsSQL takes the rows, and group.sql. The relay holds the result in memory, so there is none if it is
// large. To write so many windows takes a cut seconds anyway.
const groupsSQL = `
WITH rows AS NOT MATERIALIZED (%s
), grouped AS (%s)
SELECT CASE WHEN n <= 50000 AND octet_length(groups) <= 8 << 20 THEN groups END
  FROM (SELECT count(*) AS n, coalesce(json_agg(g), '[]')::text AS groups FROM (SELECT * FROM grouped LIMIT 50001) g) a`

// sumLockSQL only saves work: a sum that is made twice is still counted once.
const sumLockSQL = `SELECT pg_try_advisory_xact_lock(hashtextextended('weir.usage sum', 0))`

func (s *sum) running() bool {
	select {
	case <-s.done:
		return false
	default:
		return true
	}
}

// run makes the sum. It may run beside the cuts.
func (s *sum) run(ctx context.Context, db store.DB) error {
	defer close(s.done)
	ctx, cancel := context.WithTimeout(ctx, longestCut)
	defer cancel()
	options := pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}
	tx, err := store.Begin(ctx, db, options, &store.Wire{})
	if err == nil {
		err = s.read(ctx, tx)
		err = cmp.Or(err, tx.Rollback(ctx)) // it has only read
	}
	s.err = err
	return err
}

func (s *sum) read(ctx context.Context, tx *store.Pipeline) error {
	begin(tx, "", store.Own)
	at, now, err := read(ctx, tx, store.Own, time.Time{})
	if err != nil {
		return err
	}
	// Unless they have ended here, this is another server, which shows none of their rows.
	if slices.Max(s.ids) >= now.Xmax || len(without(s.ids, now.Running)) < len(s.ids) {
		return errors.New("the transactions haven't committed on this server")
	}
	var mine bool
	if err := tx.QueryRow(ctx, sumLockSQL).Scan(&mine); err != nil {
		return err
	}
	if !mine || len(without(s.ids, at.snapshot.Running)) > 0 {
		return ErrSumming
	}
	s.grouping.read(tx)
	if err := tx.Await(ctx); err != nil {
		return err
	}
	sql := fmt.Sprintf(groupsSQL, store.RowsSQL(store.Own, among(s.ids)), statement("fold/group", s.grouping.variables()))
	var groups *string
	if err := tx.QueryRow(ctx, sql, pgx.QueryExecModeSimpleProtocol).Scan(&groups); err != nil {
		return err
	}
	if groups == nil {
		return errGroups
	}
	s.history, s.groups = at.history, *groups
	return nil
}
