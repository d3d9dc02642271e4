-- Begins a subscription with the rows of the caller's transaction, and of all that haven't ended yet.
CREATE OR REPLACE FUNCTION weir.subscribe(name text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    own   xid8 := pg_current_xact_id();
    ended pg_snapshot := pg_current_snapshot();
BEGIN
    IF to_regclass(format('weir.%I', 'subscription_' || name)) IS NULL THEN
        RAISE EXCEPTION 'weir.subscribe: there is no view weir.subscription_%', name
            USING ERRCODE = 'undefined_table', HINT = 'Create it first: it says which item each row becomes.';
    END IF;
    -- A snapshot doesn't list its own transaction as running.
    INSERT INTO weir.subscriptions (name, snapshot)
    SELECT subscribe.name, format('%s:%s:%s', pg_snapshot_xmin(ended), pg_snapshot_xmax(ended), string_agg(id::text, ',' ORDER BY id))::pg_snapshot
      FROM (SELECT pg_snapshot_xip(ended) UNION SELECT own WHERE own < pg_snapshot_xmax(ended)) running (id);
END
$function$;
