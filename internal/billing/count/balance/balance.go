// Package balance keeps weir.ledger: each meter's usage by the hour, at each step from the raw rows to the provider's
// sums. An audit brings it up to date, and no bill depends on it.
package balance

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Balance is a meter's usage at four places, and the reasons between them, in the meter's unit. Last values don't add
// up, so a meter of those has only Rows.
//
// Invariant: A - Strays = B, unless somebody has changed a window.
// Invariant: B - Open - Held - Unbilled + Corrected = C.
// Invariant: C - Sending - Waiting - Abandoned - Uncompared - Removed() + Differs + Acknowledged = D.
type Balance struct {
	Rows decimal.Decimal

	A      decimal.Decimal // what the counted rows come to, by the meter's aggregate
	Strays decimal.Decimal // of rows that are in no window yet

	B         decimal.Decimal // the totals of the windows
	Open      decimal.Decimal // in windows that emit it later
	Held      decimal.Decimal
	Unbilled  decimal.Decimal // beyond twelve decimals, or billed by another window of the same period
	Corrected decimal.Decimal // what items carry besides, after a failover

	C            decimal.Decimal // what the windows have put into items
	Items        decimal.Decimal // what the items carry that are kept
	Sending      decimal.Decimal // pending or leased
	Waiting      decimal.Decimal // for a person
	Abandoned    decimal.Decimal
	Uncompared   decimal.Decimal // accepted, in hours whose sum the provider hasn't told yet
	Differs      decimal.Decimal // what the provider has more in hours that differ
	Acknowledged decimal.Decimal // and in those that are explained

	D decimal.Decimal // what the provider's sums have shown
}

// Removed returns what was in items that are no longer kept. Items that were written anew lower it.
func (b Balance) Removed() decimal.Decimal { return b.C.Sub(b.Items) }

// These are the expressions of windows_hour_idx and outbox_window_idx, and an hour as the latter writes it.
const (
	windowHourSQL = `date_bin('1 hour', from_at, '2000-01-01 00:00:00+00')`
	itemHourSQL   = `substring(o.subject_ref COLLATE "C", '/\d{4}-\d\d-\d\dT\d\d:')`
	hourTextSQL   = `to_char(hour AT TIME ZONE 'UTC', '/YYYY-MM-DD"T"HH24:')`
)

// These are the hours $2 as such texts, and their packs by packs_window_idx.
const (
	hourTextsSQL    = `ARRAY(SELECT ` + hourTextSQL + ` FROM unnest($2) hour)`
	packsOfHoursSQL = `SELECT id FROM weir.packs WHERE subject_kind = 'window' AND weir.window_hours(ref_starts) COLLATE "C" && ` + hourTextsSQL
)

// ledgerSQL writes the entries that have changed; their names are the fields of Balance. $1 has the meters' event names,
// and $2 the hours to read, or NULL for all. It returns how many rows of weir.usage their windows have, and had before.
//
// An item belongs to the hour in which its window begins, and to the provider's hour of its timestamp. The items of a
// window that retention has removed are left out with it.
const ledgerSQL = `
WITH windows AS MATERIALIZED (
    SELECT meter, date_bin('1 hour', from_at, '2000-01-01Z') AS hour, bool_and(aggregate <> 'last') AS adds, sum(rows) AS rows,
           sum(CASE aggregate WHEN 'sum' THEN value ELSE total END) AS a, sum(total) AS b, sum(emitted + corrected) AS c,
           sum(total - emitted) FILTER (WHERE held IS NULL AND next_at IS NOT NULL) AS open,
           sum(total - emitted) FILTER (WHERE held IS NOT NULL) AS held,
           sum(total - emitted) FILTER (WHERE held IS NULL AND next_at IS NULL) AS unbilled,
           sum(corrected) AS corrected, sum(rows) FILTER (WHERE source = 'usage') AS placed
      FROM weir.windows
     WHERE $2::timestamptz[] IS NULL OR ` + windowHourSQL + ` = ANY ($2)
     GROUP BY 1, 2
), named AS (
    SELECT o.exporter, o.mode, o.state, o.open, o.attention, o.payload ->> 'meter' AS event, o.payload ->> 'customer' AS customer,
           (o.payload ->> 'value')::numeric + (SELECT coalesce(sum(m.value), 0) FROM ` + ledger.MergedSQL + `) AS value,
           date_bin('1 hour', (o.payload ->> 'timestamp')::timestamptz, '2000-01-01Z') AS billed,
           CASE WHEN split_part(o.subject_ref, '/', 3) LIKE '____-__-__T__:__:__Z' -- a pattern is slow, and only for meters with a slash
                THEN ARRAY[split_part(o.subject_ref, '/', 2), left(split_part(o.subject_ref, '/', 3), 13)]
                ELSE regexp_match(o.subject_ref, '^[a-z0-9_]+?/(.+?)/(\d{4}-\d\d-\d\dT\d\d):') END AS name
      FROM (SELECT o.id, d.exporter, o.mode, o.subject_kind, o.subject_ref, o.payload, o.inserted_at, d.state, d.open, d.attention
              FROM weir.outbox o
             CROSS JOIN LATERAL (SELECT * FROM weir.deliveries d WHERE d.id = o.id LIMIT 1) d
             WHERE o.subject_kind = 'window' AND ($2 IS NULL OR ` + itemHourSQL + ` = ANY (` + hourTextsSQL + `))
             UNION ALL
            SELECT id, exporter, mode, subject_kind, subject_ref, payload, inserted_at, state, open, attention
              FROM weir.packed_items o
             WHERE subject_kind = 'window'
               AND ($2 IS NULL OR pack = ANY (ARRAY(` + packsOfHoursSQL + `)) AND ` + itemHourSQL + ` = ANY (` + hourTextsSQL + `))) o
    OFFSET 0
), surplus AS MATERIALIZED (
    SELECT row_number() OVER () AS id, exporter, mode, meter, customer, hour, sum(differs) AS differs, sum(acknowledged) AS acknowledged
      FROM (SELECT exporter, mode, meter, customer, hour, found - expected AS differs, 0 AS acknowledged
              FROM weir.drifts
             WHERE resolved_at IS NULL AND ` + inspect.UnexplainedSQL + `
             UNION ALL
            SELECT exporter, mode, meter, customer, hour, 0, found - expected
              FROM weir.acknowledgements
             WHERE undone_at IS NULL) s
     GROUP BY exporter, mode, meter, customer, hour
), items AS MATERIALIZED (
    SELECT i.name[1] COLLATE "C" AS meter, (i.name[2] || ':00Z')::timestamptz AS hour, s.id AS surplus,
           CASE WHEN i.open THEN 'sending'
                WHEN i.attention THEN 'waiting'
                WHEN i.state = 'accepted' AND s.id IS NULL THEN 'uncompared'
                WHEN i.state IN ('accepted', 'confirmed') THEN 'd'
                ELSE 'abandoned' END AS entry,
           sum(i.value) AS amount
      FROM named i
      LEFT JOIN surplus s ON (s.exporter, s.mode, s.meter, s.customer, s.hour)
                           = (i.exporter, i.mode, coalesce(i.event, $1::text::jsonb ->> i.name[1]), i.customer, i.billed)
     GROUP BY 1, 2, 3, 4
), entries AS MATERIALIZED (
    SELECT hour, meter, entry, sum(amount) AS amount
      FROM (SELECT hour, meter, e.*
              FROM windows, LATERAL (VALUES ('rows', rows), ('a', a), ('b', b), ('c', c), ('open', open), ('held', held),
                                            ('unbilled', unbilled), ('corrected', corrected), ('placed', placed)) e (entry, amount)
             WHERE adds OR entry IN ('rows', 'placed')
             UNION ALL
            SELECT date_bin('1 hour', from_at, '2000-01-01Z'), meter, e.*
              FROM weir.strays, LATERAL (VALUES ('rows', rows), ('a', value), ('strays', value)) e
             WHERE $2 IS NULL OR ` + windowHourSQL + ` = ANY ($2)
             UNION ALL
            SELECT hour, meter, e.*
              FROM items JOIN windows USING (hour, meter), LATERAL (VALUES ('items', amount), (entry, amount)) e
             WHERE adds
             UNION ALL
            SELECT i.hour, i.meter, e.*
              FROM (SELECT DISTINCT ON (surplus) * FROM items JOIN windows USING (hour, meter) WHERE adds ORDER BY surplus, hour, meter) i
              JOIN surplus s ON s.id = i.surplus,
                   LATERAL (VALUES ('differs', differs), ('acknowledged', acknowledged), ('d', differs + acknowledged)) e) e
     GROUP BY 1, 2, 3
    HAVING sum(amount) <> 0
), former AS MATERIALIZED (
    SELECT hour, meter, entry, amount FROM weir.ledger WHERE $2 IS NULL OR hour = ANY ($2)
), gone AS ( -- also the notes of weir.note_hours()
    DELETE FROM weir.ledger
     WHERE ($2 IS NULL OR hour = ANY ($2))
       AND (hour, meter, entry) IN (SELECT hour, meter, entry FROM former EXCEPT SELECT hour, meter, entry FROM entries)
), written AS (
    INSERT INTO weir.ledger (hour, meter, entry, amount)
    SELECT * FROM entries EXCEPT SELECT * FROM former ORDER BY 1, 2, 3
        ON CONFLICT (hour, meter, entry) DO UPDATE
       SET amount = excluded.amount
)
SELECT (SELECT coalesce(sum(placed), 0)::bigint FROM windows), (SELECT coalesce(sum(amount), 0)::bigint FROM former WHERE entry = 'placed')`

// Meter is the balance of one meter.
type Meter struct {
	Name      string
	Aggregate string // "" if the meter isn't configured
	Balance   Balance
}

const balancesSQL = `
SELECT meter AS name, json_object_agg(entry, amount) AS balance,
       (SELECT aggregate FROM weir.meters m WHERE m.meter = l.meter AND valid_from < $2 ORDER BY valid_from DESC LIMIT 1)
  FROM (SELECT meter, entry, sum(amount) AS amount FROM weir.ledger WHERE hour >= $1 AND hour < $2 AND amount <> 0 GROUP BY 1, 2) l
 GROUP BY meter
 ORDER BY meter`

// Read returns each meter's balance over the windows that begin in a period, as of the last audit.
func Read(ctx context.Context, db machine.DB, from, to time.Time) ([]Meter, error) {
	return asjson.List[Meter](ctx, db, "read each meter's totals", balancesSQL, from, to)
}
