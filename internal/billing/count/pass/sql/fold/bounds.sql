-- A part of fold.sql: the time around a piece's first usage that no window may reach beyond. It ends where the tenant's
-- billing period, price, payer or destination changes.
SELECT greatest(period.since,
                (SELECT max(since) FROM weir.payers WHERE tenant_key = piece.tenant_key AND since <= piece.first_at),
                (SELECT max(moved_at) FROM weir.windows
                  WHERE (tenant_key, meter) = (piece.tenant_key, piece.meter) AND moved_at <= piece.first_at)) AS since,
       least(period.until,
             (SELECT min(since) FROM weir.payers WHERE tenant_key = piece.tenant_key AND since > piece.first_at),
             (SELECT min(moved_at) FROM weir.windows
               WHERE (tenant_key, meter) = (piece.tenant_key, piece.meter) AND moved_at > piece.first_at)) AS until,
       period.begins AS period_begins, period.since AS line_begins, period.send_by
  FROM weir.period(piece.tenant_key, piece.meter, piece.first_at) period
