-- Bills or dismisses rows of weir.waiting_usage in their order, and returns them.
CREATE OR REPLACE FUNCTION weir.settle_rows(ids bigint[], bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w weir.waiting_usage;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.announce_change();
    INSERT INTO weir.row_notes (meter, key, note, noted_at) VALUES ('', '', 'settled', now());
    FOR w IN
        WITH settled AS (
            DELETE FROM weir.waiting_usage
             WHERE id IN (SELECT unnest(ids)) AND reason NOT IN ('posted', 'moving', 'max_value_billed', 'max_value_dismissed')
         RETURNING *
        )
        SELECT * FROM settled ORDER BY noted_at, id
    LOOP
        RETURN NEXT w;
        IF w.reason = 'forgotten' THEN -- an old event, of no table
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT tenant_key, meter, value, at, dimensions, key FROM jsonb_populate_record(NULL::weir.usage, w.data) WHERE bill;
            CONTINUE;
        ELSIF w.reason = 'max_value' THEN
            w.reason := CASE WHEN bill THEN 'max_value_billed' ELSE 'max_value_dismissed' END;
            INSERT INTO weir.waiting_usage SELECT w.*;
            PERFORM weir.decide_large_event(e, bill) FROM weir.large_events e WHERE e.id = w.id;
            CONTINUE;
        END IF;
        PERFORM weir.note_decision(w, bill);
        IF bill AND w.reason IN ('unreadable', 'invalid', 'unknown', 'locked') THEN
            RAISE EXCEPTION 'usage that waits for the reason "%" can''t be billed as it is: weir doctor says what to do',
                            w.reason;
        ELSIF w.reason = 'resized' THEN
            PERFORM weir.resize_span(w) WHERE bill;
        ELSIF w.reason = 'lowered' THEN -- The row's value doesn't show this usage, so a share does.
            WITH billed AS (
                INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                SELECT tenant_key, meter, value, at, dimensions, key FROM weir.stored_reading(w.usage) WHERE bill RETURNING *
            )
            INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen)
            SELECT at, at, w.noted_at, false, meter, key, tenant_key, dimensions, value, 0 FROM billed;
        ELSIF jsonb_typeof(w.was) = 'array' THEN
            w.usage['doubted'] := 'false';
            w.reason := CASE WHEN NOT bill THEN 'moving' WHEN w.reason = 'untraced' THEN 'approved' ELSE 'pending' END;
            INSERT INTO weir.waiting_usage SELECT w.*;
        ELSIF bill OR w.usage ->> 'kind' IN ('sum', 'count') THEN
            PERFORM weir.record_changes(w.source, NULL, ARRAY[weir.stored_reading(w.usage)],
                                        w.noted_at, CASE WHEN bill THEN 'approved' ELSE 'moving' END);
        END IF;
    END LOOP;
    PERFORM weir.measure_changes(10000);
END
$function$;
