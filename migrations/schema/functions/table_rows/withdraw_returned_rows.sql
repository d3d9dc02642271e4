-- Keeps the inserted events that wait as late from being billed if their key and time were billed before. One that
-- returns as it was billed is listed in weir.repeated_usage. If its value or tenant differs, a person decides.
CREATE OR REPLACE FUNCTION weir.withdraw_returned_rows(m weir.followed_meters)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    moment    constant timestamptz := clock_timestamp();
    unchanged bigint[];
    changed   bigint[];
BEGIN
    WITH inserted AS MATERIALIZED (
        SELECT id, noted_at, r.key, r.at, r.value, hashtext(m.meter || ' ' || r.tenant_key) AS tenant_hash
          FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r
         WHERE (w.source, w.meter, w.reason) = (m.source, m.meter, 'late') AND was IS NULL AND r.inserted
    ), compared AS ( -- the first bill may itself still wait
        SELECT id, i.value = coalesce(b.value, lag(i.value) OVER same_row)
                   AND i.tenant_hash = coalesce(b.tenant_hash, lag(i.tenant_hash) OVER same_row) AS same
          FROM inserted i
          LEFT JOIN LATERAL (SELECT * FROM weir.billed_rows
                              WHERE at = i.at AND row_hash = weir.row_hash(m.meter, i.key) OFFSET 0) b ON true
        WINDOW same_row AS (PARTITION BY i.key, i.at ORDER BY noted_at, id)
    )
    SELECT array_agg(id) FILTER (WHERE same), array_agg(id) FILTER (WHERE NOT same) INTO unchanged, changed FROM compared;
    IF unchanged IS NULL AND changed IS NULL THEN
        RETURN;
    END IF;

    PERFORM weir.announce_change();
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' WHERE id = ANY (changed);
    WITH withdrawn AS (DELETE FROM weir.waiting_usage WHERE id = ANY (unchanged) RETURNING usage)
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(value), moment
      FROM withdrawn, jsonb_populate_record(NULL::weir.reading, usage)
     GROUP BY key, at;
END
$function$;
