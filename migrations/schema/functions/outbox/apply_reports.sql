-- The provider may report an item as failed before weir has recorded that the item was accepted. Such a report waits in
-- weir.suspects, and this trigger rejects the item (T10) in the transaction that accepts it. As a trigger, it works
-- whichever relay accepts the item, and whatever that relay's settings are. It fires only for an UPDATE that sets
-- accepted_at, and usually just reads an empty index.
CREATE OR REPLACE FUNCTION weir.apply_reports()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    named bytea[];
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.apply_reports() is for weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    named := ARRAY(SELECT s.identity FROM weir.suspects s WHERE s.identity IS NOT NULL AND s.settled_at IS NULL);
    IF named = '{}' THEN
        RETURN NULL;
    END IF;
    -- SKIP LOCKED is safe, because the transaction that has locked a row applies the report itself. The joins are
    -- written to allow only index look-ups, even in a plan that was made while the tables were empty.
    WITH late AS MATERIALIZED (
        SELECT d.id, (SELECT min(s.detail) FROM weir.suspects s WHERE s.identity = o.identity AND s.settled_at IS NULL) AS detail
          FROM (SELECT id, identity FROM weir.by_identities(named) OFFSET 0) o
          JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])
         WHERE d.state = 'accepted'
         ORDER BY d.id + 0
           FOR UPDATE OF d SKIP LOCKED
    )
    UPDATE weir.deliveries d
       SET state = 'rejected',
           from_state = 'accepted',
           last_error = l.detail
      FROM late l
     WHERE d.id = ANY (ARRAY[l.id])
       AND d.state = 'accepted';
    WITH over AS MATERIALIZED (
        SELECT s.id
          FROM weir.suspects s
         CROSS JOIN LATERAL (SELECT id FROM weir.by_identity(s.identity) OFFSET 0) o
         CROSS JOIN LATERAL (SELECT state FROM weir.deliveries WHERE id = o.id LIMIT 1) d
         WHERE s.identity = ANY (named)
           AND s.settled_at IS NULL
           AND d.state IN ('rejected', 'confirmed')
         ORDER BY s.id + 0
           FOR UPDATE OF s SKIP LOCKED
    )
    UPDATE weir.suspects s
       SET settled_at = clock_timestamp()
      FROM over
     WHERE s.id = ANY (ARRAY[over.id]);
    RETURN NULL;
END
$function$;
