package explain

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// ending is a row of ledger.EndedSQL.
type ending struct{ ended, cut *time.Time }

const endingSQL = `
SELECT e.ended, e.cut
  FROM (SELECT $1::text AS lane, $2::text AS customer, $3::text AS meter) u, LATERAL (` + ledger.EndedSQL + `) e`

// readEndings reads how the subscriptions of the books without an invoice have ended. The first database has all.
func (r *reader) readEndings(ctx context.Context) error {
	first := r.sources.read()[0]
	for _, b := range r.books {
		if b.line != nil {
			continue
		}
		rows := fetch.Rows(ctx, first.Pool, "read the subscriptions", endingSQL, b.lane, b.customer, b.meter)
		if err := rows.One(&b.ending.ended, &b.ending.cut); err != nil {
			return err
		}
	}
	return nil
}

// noteEnding closes a bill that reaches the end of its subscription, or follows a period that ended early.
func (b *book) noteEnding(bill *Bill) {
	if e := b.ending.ended; e != nil {
		if ended := e.UTC().Truncate(time.Minute); !ended.After(b.To) && !ended.After(b.now) {
			bill.Ended = ended
			bill.Open = false
		}
	}
	if cut := b.ending.cut; cut != nil && bill.Open && !cut.After(b.now) {
		bill.Cut = cut.UTC()
		bill.Open = false
	}
}
