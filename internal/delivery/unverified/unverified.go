// Package unverified records the items that Stripe's meter event stream may have dropped. The stream accepts every event,
// and validates it later. So if Stripe refuses a single call because of its meter or its customer, it may also have dropped
// the events of that meter or customer that were streamed just before.
//
//	a refusal ──Record──> weir.suspects ──> the reconciler compares their hours first
//	                                          ├─ the sum has them: they are confirmed
//	                                          └─ it lacks some: those are rejected, and wait in weir queue
//
// Each such item gets a row in weir.suspects. The row's event_id is the item's identifier, whereas other rows have the id
// of an error report there. The row's identity is NULL, since an item that is named in that column is rejected without
// further evidence.
//
// If a relay dies before it has recorded the items, Stripe's error reports and the usual comparisons still show the loss.
package unverified

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// RowSQL is the condition that the row s of weir.suspects stands for an unverified item.
const RowSQL = `starts_with(s.event_id, 'weir_')`

// ItemSQL joins such a row s to its item o, as long as the item is neither confirmed nor rejected.
const ItemSQL = `
LATERAL (SELECT id, payload
           FROM weir.items_by_identity(ARRAY[CASE WHEN ` + RowSQL + ` THEN decode(substr(s.event_id, 6), 'hex') END])
          WHERE state = 'accepted'
         OFFSET 0) o`

const openSQL = `FROM weir.suspects s, ` + ItemSQL + ` WHERE s.settled_at IS NULL AND ` + RowSQL

const nameOfMeterSQL = `coalesce(o.payload ->> 'meter', 'feature ' || (o.payload ->> 'feature'))`

// recordSQL gets the lapse's start and end as ages, so that the relay's and the database's clocks needn't agree. The time
// of sending isn't stored, so it selects the items that were claimed before the lapse ended, and accepted after it began.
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

// Lapse is a period in which the stream may have dropped events. It has the same fields as exporter.Lapse.
type Lapse struct {
	Names       []string
	Customers   []string
	From, Until time.Time
	Cause       machine.Cause
}

// Record records the items of a lapse that are accepted by now, and returns how many are new. Call it again until the
// outcomes of all batches are saved. savedWithin is how long after the lapse that can take.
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

// Usage is the sum of one meter's unverified items.
type Usage struct {
	Meter  string          `json:"meter"` // or "feature " and a feature
	Items  int64           `json:"items"`
	Amount decimal.Decimal `json:"amount"`
}

// UsageSQL selects the Usage of all lanes, as a JSON array or NULL. Only items with whole values overflow to the stream.
const UsageSQL = `
SELECT json_agg(u ORDER BY u.meter)
  FROM (SELECT ` + nameOfMeterSQL + ` AS meter, count(*) AS items,
               coalesce(sum(substring(o.payload ->> 'value' FROM '^[0-9]+$')::numeric), 0) AS amount
          ` + openSQL + `
         GROUP BY 1) u`
