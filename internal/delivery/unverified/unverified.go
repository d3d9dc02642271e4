// Package unverified knows the items that took Stripe's stream just before a single call was refused for their meter or
// their customer. The stream has accepted them, as it does anything, and may have dropped them since.
//
//	a refusal ──Record──> weir.suspects ──> the reconciler compares their hours first
//	                                          ├─ the sum has them: they are confirmed
//	                                          └─ it lacks some: those are rejected, and wait in weir queue
//
// Each has a row of weir.suspects whose event_id is the item's identifier, where other rows have the id of an error report.
// Its identity is NULL, since an item that a row names there is rejected without further evidence.
//
// If a relay dies before it has recorded them, Stripe's error reports and the usual comparisons still show the loss.
package unverified

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// RowSQL is the condition for such a row s of weir.suspects.
const RowSQL = `starts_with(s.event_id, 'weir_')`

// ItemSQL joins such a row s to its item o, as long as that is neither confirmed nor rejected.
const ItemSQL = `
LATERAL (SELECT id, payload
           FROM weir.items_by_identity(ARRAY[CASE WHEN ` + RowSQL + ` THEN decode(substr(s.event_id, 6), 'hex') END])
          WHERE state = 'accepted'
         OFFSET 0) o`

const openSQL = `FROM weir.suspects s, ` + ItemSQL + ` WHERE s.settled_at IS NULL AND ` + RowSQL

const nameOfMeterSQL = `coalesce(o.payload ->> 'meter', 'feature ' || (o.payload ->> 'feature'))`

// recordSQL gets the lapse as ages, so that the two clocks needn't agree. An item is claimed before it is sent, and accepted
// afterwards.
const recordSQL = `
INSERT INTO weir.suspects (exporter, event_id, code, detail, events)
SELECT $1, identifier, $6, $7, 1
  FROM (SELECT 'weir_' || encode(o.identity, 'hex')
          FROM weir.deliveries d
          JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
         WHERE d.accepted_at BETWEEN now() - $2::interval AND now() - $3::interval + $8::interval
           AND d.confirmed_at IS NULL
           AND d.state = 'accepted'
           AND d.exporter = $1
           AND d.streamed
           AND d.first_attempt_at <= now() - $3::interval
           AND ` + nameOfMeterSQL + ` = ANY ($4::text[])
           AND ($5::text[] IS NULL OR o.payload ->> 'customer' = ANY ($5::text[]))
        EXCEPT
        SELECT event_id FROM weir.suspects WHERE exporter = $1 AND settled_at IS NULL) found (identifier)`

// Lapse is an exporter.Lapse.
type Lapse struct {
	Names       []string
	Customers   []string
	From, Until time.Time
	Cause       machine.Cause
}

// Record records the items of a lapse that are accepted by now, and returns how many are new. Repeat it until the outcome of
// each batch is saved, which is at most so long after the lapse.
func Record(ctx context.Context, db fetch.Writer, lane string, l Lapse, savedWithin time.Duration) (int64, error) {
	done, err := db.Exec(ctx, recordSQL, lane, time.Since(l.From), time.Since(l.Until), l.Names, l.Customers,
		l.Cause.Code, l.Cause.String(), savedWithin)
	return done.RowsAffected(), fetch.Wrap("record the items that the stream may have dropped", err)
}

// Items returns the ids of a lane's items that still wait for the provider's sums.
func Items(ctx context.Context, db fetch.DB, lane string) ([]int64, error) {
	return fetch.Values[int64](ctx, db, "read the items that the stream may have dropped",
		`SELECT o.id `+openSQL+` AND s.exporter = $1`, lane)
}

// Usage is what those items add up to on a meter.
type Usage struct {
	Meter  string          `json:"meter"` // or "feature " and a feature
	Items  int64           `json:"items"`
	Amount decimal.Decimal `json:"amount"`
}

// UsageSQL selects the Usage of all lanes, as a JSON array or NULL. Only integers take the stream this way.
const UsageSQL = `
SELECT json_agg(u ORDER BY u.meter)
  FROM (SELECT ` + nameOfMeterSQL + ` AS meter, count(*) AS items,
               coalesce(sum(substring(o.payload ->> 'value' FROM '^[0-9]+$')::numeric), 0) AS amount
          ` + openSQL + `
         GROUP BY 1) u`
