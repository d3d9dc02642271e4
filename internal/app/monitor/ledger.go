package monitor

import (
	"context"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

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

// scanSQL undoes a relay's settings, which are for statements that read few rows, and leaves the other cores alone.
const scanSQL = `
SET LOCAL enable_seqscan = on; SET LOCAL enable_hashjoin = on; SET LOCAL enable_mergejoin = on;
SET LOCAL seq_page_cost = 1; SET LOCAL random_page_cost = 4; SET LOCAL cpu_index_tuple_cost = 0.005;
SET LOCAL plan_cache_mode = force_custom_plan; SET LOCAL max_parallel_workers_per_gather = 0; SET LOCAL synchronous_commit = off`

// ledgerSQL writes the entries that have changed; their names are the fields of Balance. $1 has the meters' event names.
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
           sum(corrected) AS corrected
      FROM weir.windows
     GROUP BY 1, 2
), named AS (
    SELECT d.exporter, o.mode, d.state, d.open, d.attention, o.payload ->> 'meter' AS event, o.payload ->> 'customer' AS customer,
           (o.payload ->> 'value')::numeric AS value, date_bin('1 hour', (o.payload ->> 'timestamp')::timestamptz, '2000-01-01Z') AS billed,
           CASE WHEN split_part(o.subject_ref, '/', 3) LIKE '____-__-__T__:__:__Z' -- a pattern is slow, and only for meters with a slash
                THEN ARRAY[split_part(o.subject_ref, '/', 2), left(split_part(o.subject_ref, '/', 3), 13)]
                ELSE regexp_match(o.subject_ref, '^[a-z0-9_]+?/(.+?)/(\d{4}-\d\d-\d\dT\d\d):') END AS name
      FROM weir.outbox o
      JOIN weir.deliveries d ON d.id = o.id
     WHERE o.subject_kind = 'window'
    OFFSET 0
), surplus AS MATERIALIZED (
    SELECT row_number() OVER () AS id, exporter, mode, meter, customer, hour, sum(differs) AS differs, sum(acknowledged) AS acknowledged
      FROM (SELECT exporter, mode, meter, customer, hour, found - expected AS differs, 0 AS acknowledged
              FROM weir.drifts
             WHERE resolved_at IS NULL AND ` + machine.UnexplainedSQL + `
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
                                            ('unbilled', unbilled), ('corrected', corrected)) e (entry, amount)
             WHERE adds OR entry = 'rows'
             UNION ALL
            SELECT date_bin('1 hour', from_at, '2000-01-01Z'), meter, e.*
              FROM weir.strays, LATERAL (VALUES ('rows', rows), ('a', value), ('strays', value)) e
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
), gone AS (
    DELETE FROM weir.ledger
     WHERE (hour, meter, entry) IN (SELECT hour, meter, entry FROM weir.ledger EXCEPT SELECT hour, meter, entry FROM entries)
)
INSERT INTO weir.ledger (hour, meter, entry, amount)
SELECT * FROM entries EXCEPT SELECT hour, meter, entry, amount FROM weir.ledger
    ON CONFLICT (hour, meter, entry) DO UPDATE
   SET amount = excluded.amount`

// UsageAudit is what an audit of usage finds besides the ledger.
type UsageAudit struct {
	Cut int64 `json:"cut"`
	// Rows is how many rows of weir.usage the cuts have passed, and Placed how many of them windows and strays have.
	Rows   int64 `json:"rows"`
	Placed int64 `json:"placed"`
	// Series is how many series have usage in the current hour, and Top those that have the most of each meter.
	Series int64  `json:"series"`
	Top    []Gain `json:"top"`
	// Open are the windows that emit by themselves.
	Open []OpenWindows `json:"open"`
}

// Gain is the usage of a series in the current hour and the one before.
type Gain struct {
	Tenant     string          `json:"tenant"`
	Meter      string          `json:"meter"`
	Dimensions string          `json:"dimensions"`
	Total      decimal.Decimal `json:"total"`
	Before     decimal.Decimal `json:"before"`
	Share      float64         `json:"share"` // of the meter's, in per cent
}

// OpenWindows are a meter's windows that aren't over, or else wait for late rows.
type OpenWindows struct {
	Meter   string    `json:"meter"`
	Ended   bool      `json:"ended"`
	Windows int64     `json:"windows"`
	Rows    int64     `json:"rows"`
	Next    time.Time `json:"next"`
}

const usageAuditSQL = `
WITH gains AS MATERIALIZED (
    SELECT tenant_key AS tenant, meter, dimensions,
           sum(total) FILTER (WHERE from_at >= hour) AS total, sum(total) FILTER (WHERE from_at < hour) AS before
      FROM weir.windows, date_bin('1 hour', now(), '2000-01-01Z') hour
     WHERE from_at >= hour - interval '1 hour' AND from_at < hour + interval '1 hour' AND aggregate IN ('sum', 'count')
     GROUP BY 1, 2, 3
)
SELECT cut, rows,
       (SELECT sum(rows)
          FROM (SELECT source, rows FROM weir.windows UNION ALL SELECT source, rows FROM weir.strays UNION ALL SELECT source, rows FROM weir.past_windows) p
         WHERE p.source = 'usage') AS placed,
       (SELECT count(total) FROM gains) AS series,
       (SELECT json_agg(g ORDER BY share DESC, meter, tenant)
          FROM (SELECT *, round(100 * total / sum(total) OVER (PARTITION BY meter), 1) AS share,
                       row_number() OVER (PARTITION BY meter ORDER BY total DESC, tenant) AS place
                  FROM gains
                 WHERE total > 0) g
         WHERE place <= 10) AS top,
       (SELECT json_agg(o ORDER BY ended, meter)
          FROM (SELECT meter, to_at <= now() AS ended, count(*) AS windows, sum(rows) AS rows, min(next_at) AS next
                  FROM weir.windows
                 WHERE next_at IS NOT NULL AND held IS NULL
                 GROUP BY 1, 2) o) AS open
  FROM weir.cursors
 WHERE source = 'usage'`

// auditUsage reads all windows and their items under the snapshot of tx. It reads no raw usage. It can't be paged
// by item: a Balance adds up only if a meter's windows and their items are read at the same moment.
func auditUsage(ctx context.Context, tx pgx.Tx, events map[string]string) (UsageAudit, error) {
	names, err := json.Marshal(events)
	if err == nil {
		_, err = tx.Exec(ctx, scanSQL)
	}
	if err == nil {
		_, err = tx.Exec(ctx, ledgerSQL, string(names))
	}
	if err != nil {
		return UsageAudit{}, machine.Wrap("ledger", err)
	}
	return read[UsageAudit](ctx, tx, "windows", usageAuditSQL)
}

// Meter is the balance of one meter.
type Meter struct {
	Name      string
	Aggregate string // "" if the meter isn't configured
	Balance   Balance
}

const balancesSQL = `
SELECT meter AS name, json_object_agg(entry, amount) AS balance,
       (SELECT aggregate FROM weir.meters m WHERE m.meter = l.meter AND valid_from < $2 ORDER BY valid_from DESC LIMIT 1)
  FROM (SELECT meter, entry, sum(amount) AS amount FROM weir.ledger WHERE hour >= $1 AND hour < $2 GROUP BY 1, 2) l
 GROUP BY meter
 ORDER BY meter`

// ReadBalances returns each meter's balance over the windows that begin in a period, as of the last audit.
func ReadBalances(ctx context.Context, db machine.DB, from, to time.Time) ([]Meter, error) {
	return list[Meter](ctx, db, "read the ledger", balancesSQL, from, to)
}
