-- The functions that weir.create_move_functions writes for the entry events, whose table is the one for high volume in
-- docs/relay/own-outbox.md. $1, $2 and so on are a function's arguments. A line ends after each setting, since that may
-- end in a comment.
--
-- To rewrite this file: go test ./internal/delivery/subscription -run GeneratedFunctions -update

CREATE FUNCTION weir.usual_of_events(weir_size integer,
    weir_until timestamp with time zone,
    weir_since timestamp with time zone,
    weir_highest bigint DEFAULT NULL::bigint,
    weir_sequence text DEFAULT NULL::text,
    OUT weir_rows integer,
    OUT weir_emptied boolean,
    OUT weir_ids bigint[],
    OUT weir_lanes text[],
    OUT weir_wasted bigint,
    OUT weir_cause text,
    OUT weir_error_code text)
LANGUAGE plpgsql AS $function$
#variable_conflict use_column
DECLARE
    weir_triggers boolean; -- on DELETE or UPDATE; NULL if no row is pending
    weir_due      integer; -- items
    weir_keys     bigint[];
    weir_gone     integer;
BEGIN
    weir_wasted := pg_stat_get_xact_blocks_fetched('public.outbox'::regclass);
    SELECT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'public.outbox'::regclass AND tgtype & 24 <> 0) FROM public.outbox WHERE (true
) ORDER BY id LIMIT 1 INTO weir_triggers;
    weir_wasted := pg_stat_get_xact_blocks_fetched('public.outbox'::regclass) - weir_wasted;
    IF weir_triggers IS NULL THEN
        weir_rows := 0;
        weir_emptied := true;
    ELSIF weir_triggers THEN
        weir_cause := 'unsuited';
    ELSE

        WITH weir_taken AS MATERIALIZED (
            SELECT weir_table, weir_place, weir_key
              FROM (SELECT *, bool_and(clock_timestamp() < $2) OVER (ROWS UNBOUNDED PRECEDING) AS in_time
                      FROM (SELECT tableoid AS weir_table, ctid AS weir_place, id AS weir_key FROM public.outbox WHERE (true
) ORDER BY id LIMIT $1 FOR UPDATE NOWAIT) locked) timed
             WHERE in_time
        ), weir_wanted AS MATERIALIZED (
            SELECT *
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM public.outbox, LATERAL (SELECT 'events'::text AS exporter, 'live'::text AS mode, '1'::text AS mapping_version,
                        ('acme'
)::text AS tenant_key, ('event'
)::text AS subject_kind, ('public.outbox:' || (id
)::text || ''
)::text AS subject_ref,
                        (''
)::text AS destination_account, (payload
)::jsonb AS payload, (tenant
)::text AS order_key,
                        (NULL
)::text AS traceparent, least(greatest(coalesce(greatest(CASE WHEN created_at <= clock_timestamp() THEN created_at::timestamptz END), CASE WHEN $3 > now() - interval '2 s' THEN now() END), $3), now()) AS due_at,
                        created_at::timestamptz AS row_created_at, 'f'::boolean AS may_repeat
                  WHERE (true
)) weir_items
                                         WHERE ctid = weir_place AND tableoid = weir_table OFFSET 0) weir_row
        ), weir_marked (gone) AS (DELETE FROM public.outbox USING (SELECT weir_table, weir_place FROM weir_wanted) weir_row WHERE ctid = weir_place AND tableoid = weir_table RETURNING true
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent, due_at, row_created_at)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent, due_at, row_created_at
              FROM weir_wanted
             WHERE CASE WHEN EXISTS (SELECT FROM weir.packed_identities) AND payload ? 'value' AND EXISTS (
                             SELECT FROM (SELECT weir.identity(tenant_key, subject_kind, subject_ref, exporter, destination_account,
                                                               mode, mapping_version) OFFSET 0) i (identity),
                                         weir.packed_entry(i.identity))
                        THEN NOT weir.repeats_packed(weir_wanted) ELSE true END
                ON CONFLICT DO NOTHING
            RETURNING id, exporter
        )
        SELECT ARRAY(SELECT id FROM added), ARRAY(SELECT exporter FROM added), cardinality(ARRAY(SELECT 1 FROM weir_wanted)),
               ARRAY(SELECT weir_key::bigint FROM weir_taken), cardinality(ARRAY(SELECT 1 FROM weir_marked WHERE gone)) INTO weir_ids, weir_lanes, weir_due, weir_keys, weir_gone;
        weir_rows := cardinality(weir_keys);
        IF weir_rows = 0 OR weir_gone <> weir_rows OR weir_due <> cardinality(weir_ids) THEN
            weir_cause := CASE WHEN weir_due <> cardinality(weir_ids) THEN 'repeated' ELSE 'row' END;
            RAISE EXCEPTION 'take the move back';
        END IF;
        weir_emptied := weir_rows < weir_size AND clock_timestamp() < weir_until;
        IF weir_keys[1] <= weir_highest THEN
            IF weir_highest = ANY (weir_keys) OR NOT weir_emptied AND weir_highest > weir_keys[weir_rows]
               OR weir_highest > weir.last_drawn(to_regclass(weir_sequence)) THEN
                weir_cause := 'sequence';
                RAISE EXCEPTION 'take the move back';
            END IF;
        END IF;
        weir_wasted := weir_wasted - weir_rows;
    END IF;
EXCEPTION WHEN OTHERS THEN
    weir_rows := NULL;
    weir_ids := NULL;
    weir_lanes := NULL;
    IF SQLSTATE IN ('55P03', '40P01') THEN -- lock_not_available, deadlock_detected
        weir_cause := 'locked';
    ELSIF weir_cause IS NULL THEN
        weir_cause := 'error';
        weir_error_code := SQLSTATE;
    END IF;
END
$function$;

CREATE FUNCTION weir.search_of_events(weir_size integer,
    weir_left_out text[],
    weir_first text[],
    weir_new_keys text[],
    OUT weir_rows integer,
    OUT weir_tables oid[],
    OUT weir_places tid[],
    OUT weir_versions xid[],
    OUT weir_keys text[],
    OUT weir_lines text[],
    OUT weir_read bigint,
    OUT weir_key_columns text[])
LANGUAGE plpgsql AS $function$
#variable_conflict use_column
DECLARE
    weir_has_draft boolean := false;
BEGIN
    IF weir_new_keys <> '{}' THEN
        NULL;
    END IF;
    IF NOT weir_has_draft THEN
        weir_key_columns := '{id}';
    END IF;
    weir_read := pg_stat_get_xact_blocks_fetched('public.outbox'::regclass);

        SELECT count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               coalesce((id
)::text, ctid::text) COLLATE "C" AS weir_key, left(coalesce('order_key ' || (tenant
)::text COLLATE "C", 'row ' || coalesce((id
)::text, ctid::text) COLLATE "C"), 300) AS weir_line,
                               rank() OVER (ORDER BY id
                               ) AS weir_rank
                          FROM public.outbox
                         WHERE (true
                               ) AND (cardinality($2) = 0 OR left(coalesce('order_key ' || (tenant
)::text COLLATE "C", 'row ' || coalesce((id
)::text, ctid::text) COLLATE "C"), 300) NOT IN (SELECT unnest($2)))
                         ORDER BY id
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page INTO weir_rows, weir_tables, weir_places, weir_versions, weir_keys, weir_lines;
    weir_read := pg_stat_get_xact_blocks_fetched('public.outbox'::regclass) - weir_read;
END
$function$;

CREATE FUNCTION weir.lookup_of_events(weir_size integer,
    weir_left_out text[],
    weir_first text[],
    weir_primary_keys text[],
    weir_refuse_drafts boolean,
    OUT weir_rows integer,
    OUT weir_tables oid[],
    OUT weir_places tid[],
    OUT weir_versions xid[],
    OUT weir_keys text[],
    OUT weir_lines text[],
    OUT weir_declined boolean)
LANGUAGE plpgsql AS $function$
#variable_conflict use_column
BEGIN
    weir_declined := false;
    IF weir_refuse_drafts THEN
        NULL;
    END IF;
    IF NOT weir_declined THEN

        SELECT count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               coalesce((id
)::text, ctid::text) COLLATE "C" AS weir_key, left(coalesce('order_key ' || (tenant
)::text COLLATE "C", 'row ' || coalesce((id
)::text, ctid::text) COLLATE "C"), 300) AS weir_line,
                               rank() OVER (ORDER BY tableoid = 0, id
                               ) AS weir_rank
                          FROM public.outbox
                         WHERE (ctid = ANY (ARRAY(SELECT weir_found.ctid
                                                 FROM generate_series(0, cardinality($4) - 1, 1) weir_at, LATERAL (SELECT ctid FROM public.outbox WHERE (id) = (($4)[weir_at + 1]::bigint) OFFSET 0) weir_found))
                             AND CASE WHEN (id) IN (SELECT ($4)[weir_at + 1]::bigint FROM generate_series(0, cardinality($4) - 1, 1) weir_at) AND (true
                                      ) THEN true END
                               ) AND (cardinality($2) = 0 OR left(coalesce('order_key ' || (tenant
)::text COLLATE "C", 'row ' || coalesce((id
)::text, ctid::text) COLLATE "C"), 300) NOT IN (SELECT unnest($2)))
                         ORDER BY tableoid = 0, id
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page INTO weir_rows, weir_tables, weir_places, weir_versions, weir_keys, weir_lines;
    END IF;
END
$function$;

CREATE FUNCTION weir.batch_of_events(weir_numbers integer[],
    weir_tables oid[],
    weir_places tid[],
    weir_versions xid[],
    weir_until timestamp with time zone,
    weir_since timestamp with time zone[],
    weir_lines text[],
    weir_singly boolean,
    weir_compare boolean DEFAULT false,
    OUT weir_moved integer[],
    OUT weir_locked integer[],
    OUT weir_cut_short boolean,
    OUT weir_ids bigint[],
    OUT weir_lanes text[],
    OUT weir_skipped bigint,
    OUT weir_repeated bigint,
    OUT weir_error text,
    OUT weir_state text,
    OUT weir_marking boolean)
LANGUAGE plpgsql AS $function$
#variable_conflict use_column
DECLARE
    weir_added  record;
    weir_gone   record;
    weir_before text[];
    weir_after  text[];
    weir_count  bigint; -- of deleted rows
BEGIN
    SELECT ARRAY(SELECT weir_number FROM unnest($1) weir_number, LATERAL (SELECT FROM public.outbox WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number] FOR UPDATE SKIP LOCKED) weir_row) INTO weir_moved;
    IF weir_moved <> weir_numbers THEN
        WITH missed AS (
            SELECT n, n <> ALL (weir_moved) AS lacking,
                   count(*) FILTER (WHERE n <> ALL (weir_moved)) OVER (PARTITION BY weir_lines[n] ORDER BY n) AS so_far
              FROM unnest(weir_numbers) n
        )
        SELECT ARRAY(SELECT n FROM missed WHERE so_far = 0 ORDER BY n), ARRAY(SELECT n FROM missed WHERE lacking AND so_far = 1)
          INTO weir_numbers, weir_locked;
    END IF;

    IF weir_compare THEN
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_number, NULL::timestamptz AS created_at FROM unnest($1) weir_number WHERE weir_number = ($1)[1] OR clock_timestamp() < $5
        ), weir_wanted AS MATERIALIZED (
            SELECT weir_number, weir_row.*
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM public.outbox, LATERAL (SELECT 'events'::text AS exporter, 'live'::text AS mode, '1'::text AS mapping_version,
                        ('acme'
)::text AS tenant_key, ('event'
)::text AS subject_kind, ('public.outbox:' || (id
)::text || ''
)::text AS subject_ref,
                        (''
)::text AS destination_account, (payload
)::jsonb AS payload, (tenant
)::text AS order_key,
                        (NULL
)::text AS traceparent, least(greatest(coalesce(greatest(CASE WHEN created_at <= clock_timestamp() THEN created_at::timestamptz END), CASE WHEN ($6)[weir_number] > now() - interval '2 s' THEN now() END), ($6)[weir_number]), now()) AS due_at,
                        created_at::timestamptz AS row_created_at, 'f'::boolean AS may_repeat
                  WHERE (true
)) weir_items WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number] OFFSET 0) weir_row
        ), compared AS MATERIALIZED (
            SELECT w.*, r.*
              FROM weir_wanted w, weir.recognise_item(w, 'public.outbox:', CASE WHEN may_repeat THEN '{}' ELSE '{public.outbox:}'::text[] END, 'f') r
        ), unsent AS MATERIALIZED (
            SELECT *, NOT may_repeat AND weir_number IN (SELECT weir_number FROM compared WHERE verdict = 'doubtful') AS doubtful
              FROM compared
             WHERE verdict <> 'same'
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, destination_account, payload,
                                     order_key, traceparent, due_at, row_created_at, subject_ref, quarantine_reason)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, destination_account, payload,
                   order_key, traceparent, due_at, row_created_at,
                   CASE WHEN doubtful THEN free_ref ELSE subject_ref END, CASE WHEN doubtful THEN 'maybe_sent_before' END
              FROM unsent
             WHERE CASE WHEN may_repeat THEN NOT weir.repeats_packed(unsent) ELSE 'f' OR NOT doubtful END
                ON CONFLICT DO NOTHING
            RETURNING id, exporter, subject_ref
        )
        SELECT ARRAY(SELECT id FROM added) AS ids, ARRAY(SELECT exporter FROM added) AS lanes,
               ARRAY(SELECT weir_number FROM weir_taken) AS taken, ARRAY(SELECT weir_number FROM weir_wanted) AS wanted,
               ARRAY(SELECT exporter || ' ' || CASE WHEN doubtful THEN free_ref ELSE subject_ref END
                       FROM unsent WHERE NOT may_repeat) AS must_be_new,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM added) AS new INTO weir_added;
    ELSE
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_number, NULL::timestamptz AS created_at FROM unnest($1) weir_number WHERE weir_number = ($1)[1] OR clock_timestamp() < $5
        ), weir_wanted AS MATERIALIZED (
            SELECT weir_number, weir_row.*
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM public.outbox, LATERAL (SELECT 'events'::text AS exporter, 'live'::text AS mode, '1'::text AS mapping_version,
                        ('acme'
)::text AS tenant_key, ('event'
)::text AS subject_kind, ('public.outbox:' || (id
)::text || ''
)::text AS subject_ref,
                        (''
)::text AS destination_account, (payload
)::jsonb AS payload, (tenant
)::text AS order_key,
                        (NULL
)::text AS traceparent, least(greatest(coalesce(greatest(CASE WHEN created_at <= clock_timestamp() THEN created_at::timestamptz END), CASE WHEN ($6)[weir_number] > now() - interval '2 s' THEN now() END), ($6)[weir_number]), now()) AS due_at,
                        created_at::timestamptz AS row_created_at, 'f'::boolean AS may_repeat
                  WHERE (true
)) weir_items WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number] OFFSET 0) weir_row
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent, due_at, row_created_at)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent, due_at, row_created_at
              FROM weir_wanted
             WHERE CASE WHEN EXISTS (SELECT FROM weir.packed_identities) AND payload ? 'value' AND EXISTS (
                             SELECT FROM (SELECT weir.identity(tenant_key, subject_kind, subject_ref, exporter, destination_account,
                                                               mode, mapping_version) OFFSET 0) i (identity),
                                         weir.packed_entry(i.identity))
                        THEN NOT weir.repeats_packed(weir_wanted) ELSE true END
                ON CONFLICT DO NOTHING
            RETURNING id, exporter, subject_ref
        )
        SELECT ARRAY(SELECT id FROM added) AS ids, ARRAY(SELECT exporter FROM added) AS lanes,
               ARRAY(SELECT weir_number FROM weir_taken) AS taken, ARRAY(SELECT weir_number FROM weir_wanted) AS wanted,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM weir_wanted WHERE NOT may_repeat) AS must_be_new,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM added) AS new INTO weir_added;
    END IF;
    weir_moved := weir_added.taken;
    IF weir_moved <> weir_numbers THEN
        IF weir_moved <> weir_numbers[:cardinality(weir_moved)] THEN
            RAISE EXCEPTION 'the server''s clock was set back during a move, which weir repeats' USING ERRCODE = 'system_error';
        END IF;
        weir_cut_short := true;
        weir_numbers := weir_moved;
    END IF;
    weir_ids := weir_added.ids;
    weir_lanes := weir_added.lanes;
    weir_skipped := 0;
    IF weir_added.wanted <> weir_moved THEN
        weir_skipped := cardinality(weir_moved) - (SELECT count(DISTINCT n) FROM unnest(weir_added.wanted) n);
        IF weir_skipped > 0 AND 't' THEN
            RAISE EXCEPTION 'the row meets no item''s where: correct that setting, leave such rows out in pending, or set unmatched: skip';
        END IF;
    END IF;
    weir_repeated := cardinality(weir_added.wanted) - cardinality(weir_ids);
    IF weir_repeated > 0 THEN
        IF EXISTS (SELECT unnest(weir_added.must_be_new) EXCEPT ALL SELECT unnest(weir_added.new)) THEN
            RAISE EXCEPTION 'an item is there already' USING ERRCODE = 'WR003';
        END IF;
    END IF;

    weir_count := pg_stat_get_xact_tuples_deleted('public.outbox'::regclass);
    FOR weir_step IN 1..(CASE WHEN weir_singly THEN cardinality(weir_moved) ELSE 1 END) LOOP
        IF weir_singly THEN
            IF weir_step > 1 AND clock_timestamp() > weir_until + interval '25 ms' THEN
                RAISE SQLSTATE 'WR004';
            END IF;
            weir_numbers := weir_moved[weir_step:weir_step];
        END IF;

        weir_marking := true;
        WITH weir_marked (number, relation, place, gone) AS (DELETE FROM public.outbox USING unnest($1) weir_number WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number] RETURNING weir_number, tableoid, ctid, true)
                       SELECT ARRAY(SELECT number FROM weir_marked WHERE gone) AS numbers,
                              ARRAY(SELECT relation FROM weir_marked) AS tables, ARRAY(SELECT place FROM weir_marked) AS places INTO weir_gone;
        IF cardinality(weir_gone.numbers) <> cardinality(weir_numbers) THEN
            RAISE EXCEPTION 'the row is still pending after after_move: correct that setting, or the trigger that keeps the row';
        END IF;
    END LOOP;
    IF pg_stat_get_xact_tuples_deleted('public.outbox'::regclass) - weir_count > cardinality(weir_moved) THEN
        RAISE EXCEPTION 'deleting the row also deletes other rows of its table, which haven''t been sent: '
                        'mark the rows instead, or remove the ON DELETE CASCADE or the trigger that does it';
    END IF;
EXCEPTION WHEN OTHERS THEN
    -- What fails without rows isn't the fault of one. Nor are errors of the connection, resources or system.
    IF weir_numbers = '{}' OR left(SQLSTATE, 2) IN ('08', '25', '53', '57', '58') THEN
        RAISE;
    END IF;
    weir_error := SQLERRM;
    weir_state := SQLSTATE;
END
$function$;
