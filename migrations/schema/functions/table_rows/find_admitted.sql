-- Sets aside the events that a new since asks for, and that earlier settings have left unbilled. A person decides,
-- since those may have been right at the time. Where weir.row_shares can't tell, it reports a changed filter.
CREATE OR REPLACE FUNCTION weir.find_admitted(m weir.followed_meters)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
AS $function$
BEGIN
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    m.began := NULL; -- a dismissed event has cost nothing
    EXECUTE format($q$
        INSERT INTO weir.waiting_usage (source, meter, reason, usage)
        SELECT DISTINCT ON (CASE WHEN known THEN row_number() OVER () END)
               $1, $2, CASE WHEN known THEN 'missed' ELSE 'unknown' END, CASE WHEN known THEN to_jsonb(r) END
          FROM (%s) q (r), coalesce((r).at >= $4 AND (r).at > now() - interval '90 days', false) known
         WHERE (r).at <@ $3 AND (r).value <> 0 AND (r).tenant_key IS NOT NULL AND (known OR $5)
           AND NOT EXISTS (SELECT FROM weir.waiting_usage WHERE usage ->> 'key' = (r).key COLLATE "C" AND meter = $2)
           AND NOT EXISTS (SELECT FROM weir.row_shares WHERE (key, meter) = ((r).key, $2) AND (value <> 0 OR tenant_key IS NULL))$q$,
        weir.readings_sql(ARRAY[m], m.mapping ->> 'table'))
      USING m.source, m.meter, m.admitted, m.shared_from, m.mapping -> 'where' <> m.earlier #> '{mapping,where}';
    UPDATE weir.followed_meters SET admitted = NULL WHERE (source, meter) = (m.source, m.meter);
END
$function$;
