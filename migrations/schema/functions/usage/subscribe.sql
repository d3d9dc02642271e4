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
    IF has_function_privilege('weir.refuse_published(regclass, name)', 'EXECUTE') THEN
        BEGIN -- The tables have their marks already, so a refusal would help no subscriber.
            PERFORM weir.refuse_published(id, 'weir_' || subscribe.name) FROM weir.tables_behind('subscription_' || subscribe.name, 'weir_' || subscribe.name) WHERE top;
        EXCEPTION WHEN object_not_in_prerequisite_state THEN
            RAISE WARNING 'weir.subscribe: %', SQLERRM;
        END;
    END IF;
    IF has_function_privilege('weir.close_view(text)', 'EXECUTE') THEN
        PERFORM weir.close_view('subscription_' || name);
    END IF;
    -- A snapshot doesn't list its own transaction as running.
    INSERT INTO weir.subscriptions (name, snapshot)
    SELECT subscribe.name, format('%s:%s:%s', pg_snapshot_xmin(ended), pg_snapshot_xmax(ended), string_agg(id::text, ',' ORDER BY id))::pg_snapshot
      FROM (SELECT pg_snapshot_xip(ended) UNION SELECT own WHERE own < pg_snapshot_xmax(ended)) running (id);
END
$function$;
