// Package closing says when the invoice for some usage closes.
package closing

import (
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// closingSQL says when the invoice closes for the usage u, which has a lane, a customer, a meter, a tenant and the time
// since. The first three may be NULL. An invoice closes $2 seconds after its period or price ends, unless it is seen to
// be finalized. This is the only definition of a deadline.
//
// The earliest end counts of those that the customer's invoice lines, its subscriptions and the tenant's edges show.
// Without any, months repeat from the last edge, or else from the last line, or else follow the calendar.
const closingSQL = `
SELECT coalesce(line.finalized, coalesce(shown.ends, repeated.ends, edges.until) + $2 * interval '1 second') AS closes,
       line.finalized IS NOT NULL AS finalized, shown.ends IS NOT NULL AS known, line.written_off, line.stays
  FROM weir.period(u.tenant COLLATE "C", NULL, u.since) edges, LATERAL (
       SELECT min(period_end) FILTER (WHERE covers) AS ends, max(period_end) FILTER (WHERE period_end <= u.since) AS last_end,
              -- A subscription's first invoice only announces its period.
              min(fixed) FILTER (WHERE covers AND period_end <= fixed + interval '1 minute' AND fixed <= now()) AS finalized,
              bool_or(written_off) FILTER (WHERE covers) AS written_off, bool_or(stays) FILTER (WHERE covers) AS stays
         FROM (SELECT period_end, period_start <= u.since AND u.since < period_end AS covers,
                      (facts #>> '{Line,Fixed}')::timestamptz AS fixed, written_off <> 0 AND NOT unsettled AS written_off,
                      facts @> '{"Formula": "last"}' OR facts @> '{"Line": {"Credited": true}}' OR facts ? 'Divided'
                      OR facts -> 'Line' ? 'NoCarry' AS stays,
                      rank() OVER (ORDER BY meter = u.meter COLLATE "C" DESC) AS preference
                 FROM weir.invoice_lines
                WHERE (exporter, customer) = (u.lane COLLATE "C", u.customer COLLATE "C") AND mode = ANY ('{live,test}')
                  AND invoice <> '' AND NOT facts ? 'Why') l
        WHERE preference = 1) line, LATERAL (
       SELECT least(line.ends, CASE WHEN edges.anchor IS NOT NULL AND NOT edges.assumed THEN edges.until END, min(ends)) AS ends
         FROM (SELECT * FROM weir.periods WHERE customer = u.customer COLLATE "C" OFFSET 0) p
        WHERE exporter = u.lane COLLATE "C" AND item <> '' AND begins <= u.since AND u.since < ends) shown, LATERAL (
       SELECT CASE WHEN edges.edge IS NULL THEN min(ends) END AS ends
         FROM generate_series(1, 12) months,
              timezone('UTC', timezone('UTC', line.last_end) + make_interval(months => months)) ends
        WHERE ends > u.since) repeated`

// AtSQL is the time of closingSQL alone.
const AtSQL = `(SELECT closes FROM (` + closingSQL + `) closing)`

// ProspectSQL is closingSQL with the end of the subscription, after which no period repeats.
// Package prospect reads its columns.
const ProspectSQL = `
SELECT CASE WHEN c.finalized THEN c.closes ELSE least(c.closes, e.ended + $2 * interval '1 second') END AS closes,
       c.finalized, c.known OR e.ended IS NOT NULL AS known, e.ended,
       c.written_off IS TRUE AS written_off, c.stays IS TRUE OR e.ended IS NOT NULL AS stays,
       e.ended IS NOT NULL AND u.since >= least(date_trunc('minute', e.ended), e.cut) AS unsubscribed,
       CASE WHEN e.ended IS NULL AND u.since >= e.cut THEN e.cut END AS cut
  FROM (` + closingSQL + `) c, (` + ledger.EndedSQL + `) e`

// OpenItemsSQL is the first $4 open items of lane $1, from the id $3 on.
const OpenItemsSQL = `
SELECT d.id, (d.wait_reason = '` + machine.CodeAwaitingSums + `') IS TRUE AS awaits, ` + onpurpose.OnPurposeSQL + ` AS held
  FROM weir.deliveries d
 WHERE d.open AND (d.exporter, d.id) >= ($1::text, $3::bigint) AND d.exporter <= $1::text
 ORDER BY d.exporter, d.id
 LIMIT $4`

// UsedSQL is the usage of the item d, as AtSQL needs it.
const UsedSQL = `
SELECT o.source, o.tenant_key AS tenant, $1::text AS lane, o.payload ->> 'customer' AS customer, o.payload ->> 'meter' AS meter,
       CASE WHEN isfinite(o.due_at) THEN o.due_at ELSE o.inserted_at END AS since
  FROM weir.outbox o
 WHERE o.id = d.id
 LIMIT 1`
