package pass

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// unmapped are the transactions for whose rows the view of an attached table fails, as by a cast or a division by zero.
// The cursor lists them as running. So the others are counted, and these once the view or the rows are corrected.
type unmapped struct {
	ids   []uint64
	cause string    // of the first
	until time.Time // cuts leave them out until then
}

const (
	unmappedFor  = 10 * time.Second
	unmappedMost = 1000 // more are the view's fault
)

// still returns those that a cut from s leaves out. ONLY THOSE THAT s LISTS: another relay may have counted the others.
func (u unmapped) still(s cursor.Snapshot, now time.Time) unmapped {
	if now.After(u.until) || slices.ContainsFunc(u.ids, func(id uint64) bool { return !slices.Contains(s.Running, id) }) {
		return unmapped{}
	}
	return u
}

// failure says what waits, and after a colon what to do. It is "" if nothing does.
func (u unmapped) failure() string {
	if len(u.ids) == 0 {
		return ""
	}
	return fmt.Sprintf("the view fails for a row with weir_xact = '%d' (%s), so no row of that transaction is counted "+
		"(such transactions in all, %d): correct the rows or the view",
		u.ids[0], strings.ReplaceAll(u.cause, ": ", " "), len(u.ids))
}

// around runs fold. If the data makes that fail, it finds the transactions that do, and runs fold again without them.
func (u *unmapped) around(ctx context.Context, tx *store.Pipeline, source string, from, to cursor.Snapshot, fold func(except []uint64) error) error {
	if source == store.Own { // its constraints keep such rows out
		return fold(nil)
	}
	if err := tx.Await(ctx); err != nil { // an earlier error is no fault of the view
		return err
	}
	err := tx.Try(ctx, func() error { return fold(u.ids) })
	if store.DataError(err) == "" {
		return err
	}
	var ids []uint64
	const idsSQL = `SELECT array_agg(DISTINCT xact::text::bigint) FROM %s r WHERE xact >= '%d' AND xact < '%d'`
	err = readMarks(ctx, tx, source, func(rows string) error {
		sql := fmt.Sprintf(idsSQL, rows, from.Xmax, to.Xmax)
		return tx.QueryRow(ctx, sql, pgx.QueryExecModeSimpleProtocol).Scan(&ids)
	})
	if err != nil {
		return err
	}
	if err := u.bisect(ctx, tx, source, append(from.Ending(u.ids).Running, ids...)); err != nil {
		return err
	}
	if u.until.IsZero() {
		u.until = time.Now().Add(unmappedFor)
	}
	return fold(u.ids)
}

// readMarks calls read with a relation that has the column xact of a source's rows. If the view's filter fails for a
// row, the view can't show even that, and the triggers' tallies stand in for it.
func readMarks(ctx context.Context, tx *store.Pipeline, source string, read func(rows string) error) error {
	if source == store.Own {
		return read(store.Relation(store.Own))
	}
	err := tx.Try(ctx, func() error { return read(store.Relation(source)) })
	if !pgerr.Is(err, store.DataException) {
		return err
	}
	tallied := `(SELECT mark AS xact FROM weir.tallies WHERE view = 'source_` + source + `')`
	var some bool
	if unread := tx.QueryRow(ctx, `SELECT EXISTS `+tallied).Scan(&some); !some {
		return errors.Join(err, unread)
	}
	return read(tallied)
}

// bisect adds those of the transactions for which the view fails.
func (u *unmapped) bisect(ctx context.Context, tx *store.Pipeline, source string, ids []uint64) error {
	err := tx.Try(ctx, func() error {
		_, err := tx.Exec(ctx, `SELECT count(r) FROM (`+store.RowsSQL(source, among(ids))+`) r`)
		return err
	})
	switch cause := store.DataError(err); {
	case cause == "" || len(ids) == 0 || len(u.ids) == unmappedMost:
		return err
	case len(ids) == 1:
		if u.ids = append(u.ids, ids[0]); u.cause == "" {
			u.cause = cause
		}
		return nil
	}
	if err := u.bisect(ctx, tx, source, ids[:len(ids)/2]); err != nil {
		return err
	}
	return u.bisect(ctx, tx, source, ids[len(ids)/2:])
}
