package inspect

import (
	"context"

	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// attemptsSQL makes one attempt of the two rows that a takeover and an outcome leave.
const attemptsSQL = `
SELECT a.item_id, a.lease_token, a.number, a.relay, a.claimed_at, a.at, a.seconds::numeric::float8, a.outcome, a.code, a.detail,
       a.provider_ref, a.may_have_arrived,
       (SELECT l.at FROM weir.attempts l WHERE (l.item_id, l.lease_token, l.outcome) = (a.item_id, a.lease_token, 'lost'))
  FROM weir.attempts a
 WHERE (a.outcome <> 'lost' OR (SELECT count(*) FROM weir.attempts o WHERE (o.item_id, o.lease_token) = (a.item_id, a.lease_token)) = 1)
   AND a.item_id = $1
 ORDER BY a.lease_token`

// Attempts returns the recorded attempts of an item, oldest first.
func Attempts(ctx context.Context, db fetch.DB, id int64) ([]machine.Attempt, error) {
	return fetch.Fields(fetch.Rows(ctx, db, "read attempts", attemptsSQL, id), func(a *machine.Attempt) []any {
		return []any{&a.ItemID, &a.Token, &a.Number, &a.Relay, (*zeronull.Timestamptz)(&a.ClaimedAt), &a.At, &a.Seconds,
			&a.Outcome, &a.Code, &a.Detail, &a.ProviderRef, &a.MayHaveArrived, (*zeronull.Timestamptz)(&a.TakenOverAt)}
	})
}
