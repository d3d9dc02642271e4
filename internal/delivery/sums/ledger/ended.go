package ledger

// EndedSQL says what is stored about the end of the subscriptions of u, which has a lane, a customer and the provider's
// meter. It is the only definition of that, and has one row with two times, each of which may be NULL:
//
//   - ended: by then the last subscription had ended, and no later one is known.
//   - cut: an invoice has ended a period early then, and no later period is known. A cancellation looks like that until
//     the subscription is read, but so does a new anchor.
//
// Relays follow subscriptions only for raw usage. For other items, and between their rounds, the invoice lines tell.
const EndedSQL = `
WITH lines AS (
    SELECT invoice, period_start, period_end, facts, (facts #>> '{Line,Drafted}')::timestamptz AS drafted,
           coalesce(facts #>> '{Gap,cause}' IN ('unsubscribed', 'no_subscription'), false) AS unsubscribed
      FROM weir.invoice_lines
     WHERE (exporter, customer) = (u.lane COLLATE "C", u.customer COLLATE "C") AND mode = ANY ('{live,test}')
       AND meter = u.meter COLLATE "C"
), followed AS (
    SELECT max(begins) FILTER (WHERE bills) AS began, max(ends) FILTER (WHERE bills) AS until, max(seen_at) AS seen
      FROM (SELECT * FROM weir.periods WHERE customer = u.customer COLLATE "C" OFFSET 0) p,
           LATERAL (SELECT item <> '' AND meter = coalesce((SELECT nullif(facts #>> '{Line,MeterID}', '') COLLATE "C" FROM lines
                                                             ORDER BY period_end DESC LIMIT 1), meter) AS bills) b
     WHERE exporter = u.lane COLLATE "C"
), shown AS (
    SELECT min(at) AS ended
      FROM (SELECT CASE WHEN unsubscribed THEN period_start ELSE (facts #>> '{Terms,EndedAt}')::timestamptz END AS at FROM lines) l
     WHERE at > (SELECT max(period_start) FROM lines WHERE NOT unsubscribed)
)
SELECT CASE WHEN f.until <= f.seen THEN f.until WHEN f.until IS NULL OR s.ended > f.seen THEN s.ended END AS ended,
       (SELECT max(l.period_end)
          FROM lines l
         WHERE l.invoice <> '' AND l.drafted BETWEEN l.period_end AND l.period_end + interval '2 minutes'
           AND NOT l.facts ? 'Terms' -- they tell whether the subscription has ended
           AND NOT l.facts -> 'Line' ?| '{Interim,Bare}'
           AND extract(epoch FROM l.period_end - l.period_start)::bigint % 86400 <> 0 -- whole periods last whole days
           AND extract(epoch FROM l.period_end - (l.facts #>> '{Line,InvoiceStart}')::timestamptz)::bigint % 86400 <> 0
           AND (f.began IS NULL OR f.began < l.period_start + interval '1 minute')
           AND NOT EXISTS (SELECT FROM lines n WHERE n.period_end > l.period_end AND n.drafted >= l.drafted)) AS cut
  FROM followed f, shown s`
