package audit

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const failingSQL = `
WITH ended AS (DELETE FROM weir.audits WHERE kind = 'failing/' || $1 AND NOT $2)
INSERT INTO weir.audits (kind, at, next_at) SELECT 'failing/' || $1, now(), now() WHERE $2
    ON CONFLICT (kind) DO UPDATE SET next_at = now()
RETURNING at`

// NoteRound keeps since when the rounds of some work have failed, whichever relays ran them, and returns that. It is
// nil after a round that has worked. The row of weir.audits has the kind failing/WORK.
func NoteRound(ctx context.Context, db fetch.DB, work string, failed bool) (since *time.Time, _ error) {
	rows := fetch.Rows(ctx, db, "record whether the latest run has failed, for the job "+work, failingSQL, work, failed)
	err := rows.Each([]any{&since}, func() error { return nil })
	return since, err
}
