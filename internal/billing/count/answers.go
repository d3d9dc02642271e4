package count

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file has the usage that waits for an answer in a relay's settings: see store.Answers.

const wakeAnsweredSQL = `
WITH series AS (
    UPDATE weir.accruals SET next_at = now()
     WHERE (tenant_key, meter, dimensions) IN (SELECT tenant_key, meter, dimensions FROM weir.levels WHERE NOT expiry AND meter = ANY ($1))
)
UPDATE weir.windows SET next_at = now()
 WHERE held = 'reported_before' AND meter <> ALL ($2) OR held = 'meter_question' AND meter <> ALL ($3)`

// wakeAnswered makes the usage due that this relay's settings no longer hold.
func (c *Counter) wakeAnswered(ctx context.Context) error {
	a := c.CurrentAnswers()
	err := store.Writing(ctx, c.DB, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, wakeAnsweredSQL, a.MetersWith(""), append([]string{}, a.Unvouched...), append([]string{}, a.Misdirected...))
		return err
	})
	return fetch.Wrap("release usage that was held until you decided", store.Busy(err))
}

// MovedKeys are the keys of a meter whose earlier level waits, since they have entered another series.
type MovedKeys struct {
	Meter string
	Keys  int64
	Since time.Time
	// The one that has waited longest.
	Tenant, Key, Dimensions string
}

// movedKeysSQL gives the producer an hour to end the earlier level itself.
const movedKeysSQL = `
SELECT DISTINCT ON (meter) meter, count(*) OVER (PARTITION BY meter), at, tenant_key, key, dimensions
  FROM (SELECT DISTINCT ON (meter, tenant_key, key) *
          FROM weir.levels
         WHERE NOT expiry AND at < now() - interval '1 hour'
           AND meter IN (SELECT meter FROM weir.weighted_meters WHERE valid_to = 'infinity')
         ORDER BY meter, tenant_key, key, at) first_of_key
 ORDER BY meter, at`

// ReadMovedKeys returns those that need an answer.
func ReadMovedKeys(ctx context.Context, db store.Queryer) ([]MovedKeys, error) {
	return fetch.Structs[MovedKeys](ctx, db, "look for keys with levels under several sets of dimensions", movedKeysSQL)
}
