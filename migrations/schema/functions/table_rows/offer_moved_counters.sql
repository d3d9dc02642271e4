-- Sets aside what counters have gained in a column that only their new settings read: 30 if it has 130 where the earlier
-- one has 100, and 30 if it has only those. A column that is added to a sum is a new price. The table must be locked.
CREATE OR REPLACE FUNCTION weir.offer_moved_counters(m weir.followed_meters, was weir.followed_meters)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF (SELECT bool_or(is_read AND NOT was_read) AND (bool_or(was_read AND NOT is_read) OR m.mapping ->> 'value' !~ '[+*]') FROM weir.quantity_columns(m)) THEN
        m.resolved['value'] := to_jsonb(format('(SELECT CASE WHEN n >= o THEN n - o ELSE n END FROM (SELECT %s, %s) v (n, o))', weir.value_sql(m), weir.value_sql(was)));
        EXECUTE format($q$
            INSERT INTO weir.waiting_usage (source, meter, reason, usage)
            SELECT $1, (r).meter, 'missed', to_jsonb(r) || jsonb_build_object('at', weir.counter_time(r, now()), 'cause', 'moved_column')
              FROM (%s) q (r) WHERE (r).value > 0 AND NOT (r).paused AND weir.recordable(r) AND coalesce((r).period_end > (r).began, true)$q$,
            weir.readings_sql(ARRAY[m], m.mapping ->> 'table')) USING m.source;
    END IF;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception THEN -- the triggers have failed too, and so have saved the rows
END
$function$;
