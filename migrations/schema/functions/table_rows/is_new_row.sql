-- Reports whether an event that is dated before billing began was inserted since. Its changes are billed too if it has
-- a primary key, under which weir.spans notes it. A meter's since is a bound for all rows.
CREATE OR REPLACE FUNCTION weir.is_new_row(name text, r weir.reading, inserted boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m weir.followed_meters := (SELECT f FROM weir.followed_meters f WHERE (source, meter) = (name, r.meter));
BEGIN
    IF m.mapping ? 'since' THEN
        RETURN false;
    ELSIF NOT m.mapping ? 'key' AND (weir.has_primary_key(m) OR r.kind = 'period_counters') THEN
        -- Unlike a SELECT, this takes no predicate lock.
        INSERT INTO weir.spans AS s (meter, key, seen, seen_at)
        VALUES (r.meter, r.key, jsonb_build_object('meter', r.meter, 'key', r.key,
                                   'until', CASE WHEN NOT inserted THEN '-infinity' END), -- weir.review_rows forgets it
                CASE WHEN inserted THEN now() END)
            ON CONFLICT (meter, key) DO UPDATE SET seen_at = coalesce(excluded.seen_at, s.seen_at),
                                                   seen = CASE WHEN inserted THEN excluded.seen ELSE s.seen END
        RETURNING seen_at IS NOT NULL INTO inserted;
    END IF;
    RETURN inserted;
END
$function$;
