-- +goose Up

-- Each decision to carry usage forward or to write it off. The actor of the standing policy is weir. A row without an
-- actor has the rest of a line's totals: what an earlier release or another database has decided, or, as a negative
-- amount, a write-off of usage that the line no longer lacks. free is the part of written_off that would have cost
-- nothing, and NULL in the decisions of releases that read no prices.
CREATE OR REPLACE VIEW weir.settlements AS
SELECT d.at, l.exporter, l.mode, l.customer, l.meter, l.invoice, l.period_start, l.period_end,
       d.carried, d.written_off, d.actor, d.reason, d.free
  FROM weir.invoice_lines l,
       LATERAL (SELECT l.lacks = l.carried AND l.status <> 'not_compared'
                       AND NOT (l.by_hand AND l.written_off <> 0) AS lapsed) c,
       LATERAL (WITH made AS (
                    SELECT *
                      FROM jsonb_to_recordset(l.decisions)
                           AS m (at timestamptz, carried numeric, written_off numeric, actor text, reason text,
                                 free numeric))
                SELECT * FROM made
                 UNION ALL
                SELECT l.compared_at, l.carried - coalesce(sum(made.carried), 0),
                       CASE WHEN c.lapsed THEN 0 ELSE l.written_off END
                       - coalesce(sum(made.written_off), 0), NULL, NULL,
                       CASE WHEN c.lapsed THEN nullif(-l.free, 0) END
                  FROM made) d
 WHERE (l.carries > 0 OR l.written_off <> 0 OR l.decisions IS NOT NULL)
   AND (d.carried <> 0 OR d.written_off <> 0);
