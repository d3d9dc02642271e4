package onpurpose

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// Level is an item for a meter that bills the last value, so it must not overtake an earlier one.
type Level struct {
	Item            *machine.Item
	Customer, Meter string
	Features        []string  // that are sent to Meter
	At              time.Time // its timestamp
}

// Earlier is an open item of the same customer and meter.
type Earlier struct {
	ID    int64
	DueIn time.Duration // 0 if it is due, or in flight; a minute if it is doubled
}

// openBeforeSQL reads the customer's items backwards, no further than to the lane's oldest open one. It stops at an
// accepted item of the meter, since that has waited for those before it. Items that wait for a person, or for a time
// that is still far, keep nobody back. So those that were dated ahead ($9) have been overtaken, and look further.
const openBeforeSQL = `
SELECT id, extract(epoch FROM greatest(next_attempt_at - clock_timestamp(), '0'))::float8
  FROM (SELECT o.id, d.open, CASE WHEN ` + DoubledSQL + ` THEN now() + interval '1 minute' ELSE d.next_attempt_at END AS next_attempt_at
          FROM weir.outbox o,
               LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id OFFSET 0) d
         WHERE o.payload ? 'customer'
           AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext($6)
           AND o.inserted_at <= $2
           AND o.inserted_at >= (SELECT inserted_at - interval '1 minute'
                                   FROM weir.outbox
                                  WHERE id = (SELECT id FROM weir.deliveries
                                               WHERE open AND (exporter, id) >= ($3, 0) AND exporter <= $3
                                               ORDER BY exporter, id
                                               LIMIT 1)
                                  LIMIT 1)
           AND o.id < $1
           AND (o.exporter, o.destination_account, o.mode, o.payload ->> 'customer') = ($3, $4, $5, $6)
           AND (o.payload ->> 'meter' = $7 OR o.payload ->> 'feature' = ANY ($8::text[]))
           AND CASE WHEN d.open THEN (d.wait_reason = '` + DatedAhead + `'
                                      AND d.next_attempt_at > now() + interval '1 minute') IS NOT TRUE
                    ELSE d.accepted_at IS NOT NULL AND NOT $9 END
         ORDER BY o.inserted_at DESC, o.id DESC
         LIMIT 1) latest
 WHERE open`

// OpenBefore returns the latest open item that was enqueued before a level, or nil.
func OpenBefore(ctx context.Context, db fetch.DB, l Level) (earlier *Earlier, err error) {
	it := l.Item
	datedAhead := l.At.Sub(it.InsertedAt) > payload.Ahead
	var id int64
	var seconds float64
	rows := fetch.Rows(ctx, db, "look for an earlier item of the customer and meter", openBeforeSQL,
		it.ID, it.InsertedAt, it.Exporter, it.Account, it.Mode, l.Customer, l.Meter, l.Features, datedAhead)
	err = rows.Each([]any{&id, &seconds}, func() error {
		earlier = &Earlier{ID: id, DueIn: time.Duration(seconds * float64(time.Second))}
		return nil
	})
	return earlier, err
}
