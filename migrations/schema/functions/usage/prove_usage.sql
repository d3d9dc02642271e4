-- Reads at most so many pages of the partitions below an id that aren't proved yet, and returns whether any are left. It
-- doesn't use the index by which cuts have found the rows. A partition that differs is read again after an hour.
CREATE OR REPLACE FUNCTION weir.prove_usage(counted xid8, pages bigint)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_tidscan TO 'on'
 SET enable_sort TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    part  weir.usage_partitions;
    leaf  regclass;
    page  bigint;
    rest  bigint;
    found record;
BEGIN
    FOR part IN SELECT * FROM weir.usage_partitions
                 WHERE newest IS NULL AND name = ANY (ARRAY(SELECT weir.partitions_below(counted)))
                   AND (drift_at > clock_timestamp() - interval '1 hour') IS NOT TRUE
                 ORDER BY drift_at NULLS FIRST, made_at
                   FOR UPDATE SKIP LOCKED LOOP
        leaf := format('weir.%I', part.name);
        EXECUTE format('LOCK TABLE %s IN ACCESS SHARE MODE', leaf);
        IF (part.proof ->> 'file')::oid <> pg_relation_filenode(leaf) THEN
            part.proof := NULL; -- the table was rewritten, and its rows are in other pages
        END IF;
        page := coalesce((part.proof ->> 'page')::bigint, 0);
        rest := greatest(pg_relation_size(leaf) / current_setting('block_size')::int - page, 0);
        EXECUTE format($read$
            SELECT greatest(max(newest), ($1 ->> 'newest')::timestamptz) AS newest,
                   coalesce(jsonb_object_agg(meter, jsonb_build_object('rows', rows, 'value', value)), '{}') AS meters
              FROM (SELECT meter, sum(rows) AS rows, sum(value) AS value, max(newest) AS newest
                      FROM (SELECT meter, count(*) AS rows, coalesce(sum(round(value, least(scale(value), 20))), 0) AS value, max(inserted_at) AS newest
                              FROM %s
                             WHERE ctid >= '(%s,0)' AND ctid < '(%s,0)'
                             GROUP BY meter
                             UNION ALL
                            SELECT key, (value ->> 'rows')::bigint, (value ->> 'value')::numeric, NULL
                              FROM jsonb_each($1 -> 'meters')) steps
                     GROUP BY meter) m $read$, leaf, page, page + pages)
           INTO found USING part.proof;
        IF rest > pages THEN
            UPDATE weir.usage_partitions
               SET proof = to_jsonb(found) || jsonb_build_object('file', pg_relation_filenode(leaf), 'page', page + pages)
             WHERE name = part.name;
            RETURN true;
        END IF;
        pages := pages - rest;
        IF weir.compare_partition(part.name, found.meters) THEN
            UPDATE weir.usage_partitions SET newest = coalesce(found.newest, made_at), meters = found.meters WHERE name = part.name;
        END IF;
    END LOOP;
    RETURN false;
END
$function$;
