-- Ends the attachments by mark of a table that is followed from now on. What they haven't counted becomes raw usage.
-- The caller has locked the table.
CREATE OR REPLACE FUNCTION weir.convert_attachment(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    c       record;
    problem text;
    unread  text;
BEGIN
    FOR c IN SELECT view, source, snapshot, copied FROM weir.cursors k JOIN weir.views ON view = 'source_' || source
              WHERE relation = ANY (tables) FOR UPDATE OF k LOOP
        PERFORM weir.settle_escaped(c.view, array_agg(id ORDER BY id), true)
           FROM weir.escaped_rows
          WHERE view = c.view AND what IN ('changed', 'copied', 'deleted')
            AND id NOT IN (SELECT weir.harmless_notes(c.view))
            AND (certain OR (what = 'deleted') <> pg_visible_in_snapshot(mark, c.snapshot))
          GROUP BY what;
        problem := coalesce(nullif((SELECT s.problem FROM weir.view_state(c.view) s), ''),
                            CASE WHEN c.copied THEN 'the transaction ids in its column weir_xact come from another server: '
                                'run weir doctor' END);
        IF problem IS NOT NULL THEN
            RAISE EXCEPTION 'weir.% can''t be converted yet: %', c.view, problem;
        END IF;
        unread := weir.uncounted('xact', c.snapshot);
        EXECUTE format('INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                        SELECT tenant_key, meter, value, at, coalesce(dimensions, ''{}''), key FROM weir.%I WHERE %s',
                       c.view, unread);
        EXECUTE format('WITH counted AS (
                            SELECT meter, min(at) AS at
                              FROM (SELECT meter, at FROM weir.%I WHERE %s OR xact = ''1''
                                     UNION ALL
                                    SELECT meter, coalesce(first_at, from_at) FROM weir.windows WHERE source = $1) u
                             GROUP BY meter
                        ), continued AS (
                            UPDATE weir.followed_meters m SET began = least(began, at), mapped_from = clock_timestamp()
                              FROM counted c WHERE (m.source, m.meter) = ($2, c.meter) RETURNING m.meter
                        )
                        SELECT min(meter) FROM counted WHERE meter NOT IN (TABLE continued)', c.view, unread)
           INTO problem USING c.source, name;
        IF problem IS NOT NULL THEN
            RAISE EXCEPTION 'weir.% also counts the meter %: add it to the table''s meters', c.view, problem;
        END IF;
        PERFORM weir.unguard(c.view), weir.detach_usage(c.source, true);
        EXECUTE format('DROP VIEW weir.%I', c.view);
    END LOOP;
    -- Rows that weren't final may be inside the new filter.
    EXECUTE format('SELECT weir.record_changes($1, NULL, ARRAY(%s), now(), ''approved'')',
                   weir.readings_sql(ARRAY(SELECT m FROM weir.followed_meters m WHERE source = name),
                                     format('(SELECT * FROM %s WHERE weir_xact = ''1'')', relation))) USING name;
    EXECUTE format('ALTER TABLE %s DROP COLUMN weir_xact', relation);
END
$function$;
