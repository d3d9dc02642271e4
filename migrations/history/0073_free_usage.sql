-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS free numeric NOT NULL DEFAULT 0;

ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS policy_note text;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_overcarried_idx;

CREATE INDEX CONCURRENTLY invoice_lines_overcarried_idx ON weir.invoice_lines (id) WHERE lacks = carried AND carried > 0::numeric AND free > 0::numeric;

-- Each decision to carry usage forward or to write it off. The actor of the standing policy is weir. A row without an
-- actor has the rest of a line's totals: what an earlier release or another database has decided, or, as a negative
-- amount, a write-off of usage that the line no longer lacks. free is the part of written_off that would have cost
-- nothing, and NULL in the decisions of releases that read no prices.
CREATE OR REPLACE VIEW weir.settlements AS
SELECT d.at, l.exporter, l.mode, l.customer, l.meter, l.invoice, l.period_start, l.period_end,
       d.carried, d.written_off, d.actor, d.reason, d.free
  FROM weir.invoice_lines l,
       LATERAL (WITH made AS (
                    SELECT *
                      FROM jsonb_to_recordset(l.decisions)
                           AS m (at timestamptz, carried numeric, written_off numeric, actor text, reason text,
                                 free numeric))
                SELECT * FROM made
                 UNION ALL
                SELECT l.compared_at, l.carried - coalesce(sum(made.carried), 0),
                       CASE WHEN l.lacks = l.carried AND l.status <> 'not_compared' THEN 0 ELSE l.written_off END
                       - coalesce(sum(made.written_off), 0), NULL, NULL,
                       CASE WHEN l.lacks = l.carried AND l.status <> 'not_compared' THEN nullif(-l.free, 0) END
                  FROM made) d
 WHERE (l.carries > 0 OR l.written_off <> 0 OR l.decisions IS NOT NULL)
   AND (d.carried <> 0 OR d.written_off <> 0);
