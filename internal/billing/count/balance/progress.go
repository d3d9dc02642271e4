package balance

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Progress says which hours the audits of usage have read, and so which ones the next audit reads.
//
// Besides the hours that have changed, the audits go through all hours in rounds, a slice at a time. That finds what
// leaves no trace: items that were removed, and rows that were changed while triggers were off.
type Progress struct {
	At time.Time `json:"at"` // of the latest audit
	// Whole is the time since which every hour has been read.
	Whole time.Time `json:"whole"`
	// Began is the start of the round, and Next the first hour that it hasn't read. Both are zero between rounds.
	Began  time.Time `json:"began,omitzero"`
	Next   time.Time `json:"next,omitzero"`
	Sliced time.Time `json:"sliced"` // when the latest slice was read
	// Rows is how many rows of weir.usage the windows have, by the ledger.
	Rows int64 `json:"rows"`
	// Unsettled has a hash of what is unsettled in each hour that has any: see changesSQL.
	Unsettled map[string]int64 `json:"unsettled,omitempty"`
}

// A slice has so many windows or items, and the rest of its last hour.
const (
	sliceWindows = 1000
	sliceItems   = 60_000
	sliceEvery   = 10 * time.Minute
)

// changesSQL returns the hours in which windows have changed, or items were confirmed since $1. What is unsettled leaves
// no note when it changes, but has indexes of its own, and is little: so it is read, to be compared with the last audit.
const changesSQL = `
SELECT now(),
       ARRAY(SELECT hour FROM weir.ledger WHERE amount = 0
              UNION
             SELECT hour FROM weir.buckets WHERE updated_at > $1::timestamptz - interval '1 minute') AS hours, -- it commits later
       (SELECT json_object_agg(hour, hash)
          FROM (SELECT hour, sum(hashtext(fact)) AS hash
                  FROM (SELECT ` + itemHourSQL + `, d::text
                          FROM (SELECT id, open FROM weir.deliveries WHERE open UNION ALL SELECT id, open FROM weir.deliveries WHERE attention) d,
                               LATERAL (SELECT subject_ref, subject_kind FROM weir.outbox o WHERE o.id = d.id LIMIT 1) o
                         WHERE o.subject_kind = 'window'
                         UNION ALL
                        SELECT ` + hourTextSQL + `, s::text
                          FROM (SELECT from_at AS hour, meter, tenant_key, rows AS amount, value FROM weir.strays
                                 UNION ALL
                                SELECT hour, meter, customer, expected, found FROM weir.drifts WHERE resolved_at IS NULL AND ` + inspect.UnexplainedSQL + `
                                 UNION ALL
                                SELECT hour, meter, customer, id, found FROM weir.acknowledgements WHERE undone_at IS NULL) s) facts (hour, fact)
                 WHERE hour IS NOT NULL
                 GROUP BY hour) hashes) AS unsettled`

// longSQL returns the recent hours with windows of a whole billing period, whose items the provider may still confirm
// or dispute. It does that in later hours than those in which the windows begin.
const longSQL = `
SELECT ARRAY(SELECT DISTINCT hour
               FROM weir.ledger
              WHERE EXISTS (SELECT FROM weir.meters WHERE aggregate IN ('max', 'unique'))
                AND meter = ANY (ARRAY(SELECT meter FROM weir.meters WHERE aggregate IN ('max', 'unique')))
                AND hour > now() - interval '62 days' AND entry IN ('uncompared', 'differs', 'acknowledged')) AS hours`

// sliceSQL returns the hours of $2 windows or $3 items from the hour $1 on, and the last of them unless no window
// follows. The ledger may have hours whose windows are gone.
const sliceSQL = `
WITH windows AS MATERIALIZED (
    SELECT hour, sum(items) OVER (ORDER BY hour) AS items_so_far
      FROM (SELECT ` + windowHourSQL + ` AS hour, revision % 1000000 AS items -- a failover adds a million
              FROM weir.windows
             WHERE ` + windowHourSQL + ` >= $1
             ORDER BY 1
             LIMIT $2::integer) w
), slice AS MATERIALIZED (
    SELECT coalesce(min(hour) FILTER (WHERE items_so_far >= $3::integer),
                    CASE WHEN count(*) = $2::integer THEN max(hour) END) AS last
      FROM windows
)
SELECT last, ARRAY(SELECT hour FROM windows WHERE hour <= coalesce(last, 'infinity')
                    UNION
                   SELECT hour FROM weir.ledger WHERE hour >= $1 AND hour <= coalesce(last, 'infinity')) AS hours
  FROM slice`

// found has the columns of the three statements.
type found struct {
	Now       time.Time
	Hours     []time.Time
	Unsettled map[string]int64
	Last      *time.Time
}

// due returns the hours that an audit has to read, never nil, and records them as read. An audit of all hours needs none.
func (p *Progress) due(ctx context.Context, db machine.DB, all bool) ([]time.Time, error) {
	since := &p.At
	if all {
		since = nil
	}
	changes, err := asjson.Row[found](ctx, db, "find the hours whose usage has changed", changesSQL, since)
	if err != nil {
		return nil, err
	}
	hours := append([]time.Time{}, changes.Hours...)
	for _, unsettled := range []map[string]int64{p.Unsettled, changes.Unsettled} {
		for text := range unsettled {
			if hour, err := time.Parse("/2006-01-02T15:", text); err == nil && p.Unsettled[text] != changes.Unsettled[text] {
				hours = append(hours, hour)
			}
		}
	}
	if p.At, p.Unsettled = changes.Now, changes.Unsettled; all {
		return hours, nil
	}
	if len(hours) > 0 {
		long, err := asjson.Row[found](ctx, db, "find the hours to audit for long windows", longSQL)
		if err != nil {
			return nil, err
		}
		hours = append(hours, long.Hours...)
	}
	if p.At.Sub(p.Sliced).Abs() < sliceEvery {
		return hours, nil
	}
	slice, err := asjson.Row[found](ctx, db, "find the next hours to audit", sliceSQL, p.Next, sliceWindows, sliceItems)
	if p.Sliced = p.At; p.Began.IsZero() {
		p.Began = p.At
	}
	if slice.Last == nil {
		p.Whole, p.Began, p.Next = p.Began, time.Time{}, time.Time{}
	} else {
		p.Next = slice.Last.Add(time.Hour)
	}
	return append(hours, slice.Hours...), err
}
