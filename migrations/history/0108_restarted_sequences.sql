ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS key_sequence text;
ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS moved_keys jsonb NOT NULL DEFAULT '{}'::jsonb;

-- weir:before-objects

-- Finds what the entries have moved so far, and decides about the rows that are held for their keys.
-- This step has its own copy of each function that it calls, as the function was in version 108.
CREATE FUNCTION weir.key_sequence_v108(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT q.seqrelid::regclass::text
  FROM pg_constraint k
  JOIN pg_attribute a ON a.attrelid = k.conrelid AND ARRAY[a.attnum] = k.conkey
  LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
  JOIN pg_sequence q ON q.seqincrement > 0
   AND (pg_get_expr(d.adbin, d.adrelid) = format('nextval(%L::regclass)', q.seqrelid::regclass)
        OR q.seqrelid IN (SELECT objid FROM pg_depend -- an identity column's
                           WHERE (classid, refobjid, refobjsubid, deptype) = ('pg_class'::regclass, a.attrelid, a.attnum, 'i')))
  JOIN pg_class c ON c.oid = q.seqrelid
  JOIN pg_class mover ON mover.oid = 'weir.outbox_tables'::regclass
 WHERE k.conrelid = to_regclass(entry.relation) AND k.contype = 'p' AND a.atttypid = ANY ('{int2,int4,int8}'::regtype[])
   AND NOT entry.settings ? 'key' AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))'
   AND has_schema_privilege(mover.relowner, c.relnamespace, 'USAGE') AND has_sequence_privilege(mover.relowner, q.seqrelid, 'SELECT')
$function$;

CREATE FUNCTION weir.reference_prefix_v108(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN concat(entry.origin || '/', entry.relation, '@' || (entry.settings ->> 'key_version'), ':');
END
$function$;

CREATE FUNCTION weir.last_drawn_v108(sequence regclass)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    drawn bigint;
BEGIN
    IF has_sequence_privilege(sequence, 'SELECT') THEN
        drawn := pg_sequence_last_value(sequence);
        IF drawn IS NULL THEN
            EXECUTE format('SELECT last_value - (NOT is_called)::int FROM %s', sequence) INTO drawn;
        END IF;
    END IF;
    RETURN drawn;
END
$function$;

CREATE FUNCTION weir.moved_keys_v108(entry weir.outbox_tables, ids bigint[])
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix   constant text := weir.reference_prefix_v108(entry);
    sequence constant regclass := to_regclass(entry.key_sequence);
    drawn    constant bigint := weir.last_drawn_v108(sequence);
    item     record;
BEGIN
    SELECT key, o.inserted_at, o.payload
      INTO item
      FROM weir.outbox o, LATERAL (SELECT substring(substr(o.subject_ref, length(prefix) + 1) FROM '^[0-9]+')::numeric) k (key)
     WHERE o.id = ANY (ids) AND starts_with(o.subject_ref, prefix)
     ORDER BY key > drawn, key DESC
     LIMIT 1;
    IF item.key > drawn THEN
        RETURN entry.moved_keys || jsonb_build_object('undrawn_at', item.inserted_at);
    ELSIF item.key <= drawn AND item.key > coalesce((entry.moved_keys -> 'highest')::bigint, -1) THEN
        RETURN entry.moved_keys || jsonb_build_object('highest', item.key, 'at', item.inserted_at,
                                                      'payload', jsonb_hash_extended(item.payload, 0),
                                                      'file', pg_relation_filenode(sequence)::bigint);
    END IF;
    RETURN entry.moved_keys;
END
$function$;

CREATE FUNCTION weir.mentions_v108(sql text, name text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT CASE WHEN strpos(lower(replace(sql COLLATE "default", '""', '"')), lower(name COLLATE "default")) = 0 THEN false -- spares a regular expression
            ELSE sql ~* format('(?<!\w)%s(?!\w)', regexp_replace(name, '\W', '\\\&+', 'g')) END
$function$;

CREATE FUNCTION weir.creation_time_sql_v108(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(min(quote_ident(attname)), 'NULL') || '::timestamptz'
  FROM pg_attribute
 WHERE attrelid = to_regclass(entry.relation) AND attname = entry.time_column
   AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
   AND NOT weir.mentions_v108(concat_ws(' ', entry.settings ->> 'pending', entry.settings ->> 'set'), attname)
$function$;

CREATE FUNCTION weir.primary_key_columns_v108(relation regclass)
 RETURNS TABLE(number bigint, name text, type text)
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT k.n, a.attname::text, format_type(a.atttypid, -1)
  FROM pg_constraint c, unnest(c.conkey) WITH ORDINALITY k (attnum, n), pg_attribute a
 WHERE c.conrelid = relation AND c.contype = 'p' AND a.attrelid = relation AND a.attnum = k.attnum
 ORDER BY k.n
$function$;

CREATE FUNCTION weir.twin_entry_v108(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT min(t.name)
  FROM weir.outbox_tables t, jsonb_array_elements(t.settings -> 'items') theirs, jsonb_array_elements(entry.settings -> 'items') ours
 WHERE t.relation = entry.relation AND t.settings ->> 'set' <> coalesce(entry.settings ->> 'set', '')
   AND (theirs -> 'lane', theirs -> 'suffix') = (ours -> 'lane', ours -> 'suffix')
$function$;

CREATE FUNCTION weir.row_time_sql_v108(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN (SELECT coalesce('greatest(' || string_agg(past, ', ' ORDER BY attnum) || ')', 'NULL::timestamptz')
              FROM pg_attribute, format('CASE WHEN %1$I <= clock_timestamp() THEN %1$I::timestamptz END', attname) past
             WHERE attrelid = to_regclass(entry.relation)
               AND attnum > 0
               AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
               AND (attname = entry.time_column OR weir.mentions_v108(entry.settings ->> 'pending', attname)));
END
$function$;

CREATE FUNCTION weir.items_sql_v108(entry weir.outbox_tables, since text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix  constant text := weir.reference_prefix_v108(entry);
    numbers constant boolean := EXISTS (SELECT FROM weir.primary_key_columns_v108(to_regclass(entry.relation))
                                         WHERE type IN ('smallint', 'integer', 'bigint', 'numeric'));
    -- A row with a known item has come again. But a number may be a new row's if the old row was deleted and
    -- weir.sequence_restarted can't watch its sequence.
    repeats constant boolean := entry.settings ? 'key' OR NOT numbers
                                OR (entry.settings ? 'set' OR entry.key_sequence IS NOT NULL) AND weir.twin_entry_v108(entry) IS NULL;
    items   text;
BEGIN
    SELECT string_agg(format(
               E'SELECT %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent, least(greatest(%s, %s), now()) AS due_at,
                        %L::boolean AS may_repeat
                  WHERE (%s\n)',
               item ->> 'lane', item ->> 'mode', item ->> 'mapping_version', item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref', format(E'%L || (%s\n)::text || %L', prefix, entry.key, item ->> 'suffix')),
               item ->> 'destination_account', item ->> 'payload', entry.settings ->> 'order_key', item ->> 'traceparent',
               -- A row without a time has most likely just arrived, unless nobody has looked for a while.
               format($$coalesce(%s, CASE WHEN %s > now() - interval '2 s' THEN now() END)$$, weir.row_time_sql_v108(entry), since),
               since, repeats OR item ? 'subject_ref', item ->> 'where'), ' UNION ALL ' ORDER BY number)
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    RETURN items;
END
$function$;

CREATE FUNCTION weir.restart_error_v108(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT format('the table''s sequence was restarted, so new rows would get the identifiers of old ones. Set '
              'subscriptions.%s.key_version: %s and run weir migrate up. That sends every pending row as a new event, so first '
              '%s any that was sent before',
              entry.name, coalesce((entry.settings ->> 'key_version')::bigint, 1) + 1,
              CASE WHEN entry.settings ? 'set' THEN 'mark' ELSE 'delete' END)
$function$;

DO $$
DECLARE
    zone      constant text := current_setting('TimeZone');
    entry     weir.outbox_tables;
    held_keys text[];
    found_row boolean;
BEGIN
    FOR entry IN SELECT * FROM weir.outbox_tables LOOP
        entry.key_sequence := weir.key_sequence_v108(entry);
        CONTINUE WHEN entry.key_sequence IS NULL;
        BEGIN
            entry.moved_keys := weir.moved_keys_v108(entry, ARRAY(SELECT id FROM weir.outbox ORDER BY id DESC LIMIT 100000));
            -- If its items are gone, the sequence tells how far the entry has come.
            EXECUTE format('SELECT EXISTS (SELECT FROM %s)', entry.relation) INTO found_row;
            IF entry.moved_keys = '{}' AND entry.items > 0 AND (entry.settings ? 'set' OR NOT found_row) THEN
                SELECT coalesce(jsonb_agg(jsonb_build_object('highest', drawn, 'at', clock_timestamp(),
                                                             'file', pg_relation_filenode(q.seqrelid)::bigint)) -> 0, '{}')
                  INTO entry.moved_keys
                  FROM pg_sequence q, weir.last_drawn_v108(to_regclass(entry.key_sequence)) drawn
                 WHERE q.seqrelid = to_regclass(entry.key_sequence) AND q.seqincrement = 1 AND q.seqcache = 1 AND drawn > 0;
            END IF;

            -- A row that is younger than its item is a new one.
            held_keys := ARRAY(SELECT key FROM weir.held_rows WHERE subscription = entry.name AND error LIKE '%key was used before%');
            IF held_keys <> '{}' THEN
                PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
                EXECUTE format('SELECT bool_or(coalesce(%s > (
                                           SELECT min(o.inserted_at)
                                             FROM (%s) i
                                             JOIN weir.outbox o ON o.identity = weir.identity(i.tenant_key, i.subject_kind, i.subject_ref,
                                                  i.exporter, i.destination_account, i.mode, i.mapping_version)), $2))
                                  FROM %s WHERE %s = ANY ($1::bigint[])',
                               weir.creation_time_sql_v108(entry), weir.items_sql_v108(entry, 'now()'), entry.relation, entry.key)
                   INTO found_row USING held_keys, NOT entry.settings ? 'set';
                PERFORM set_config('TimeZone', zone, true);
                UPDATE weir.held_rows SET error = weir.restart_error_v108(entry) WHERE found_row AND subscription = entry.name AND key = ANY (held_keys);
            END IF;
        EXCEPTION
            WHEN lock_not_available OR deadlock_detected THEN
                RAISE;
            WHEN OTHERS THEN -- the table no longer fits its settings, and weir migrate up repeats this once it does
                CONTINUE;
        END;
        UPDATE weir.outbox_tables SET key_sequence = entry.key_sequence, moved_keys = entry.moved_keys WHERE name = entry.name;
    END LOOP;
    UPDATE weir.held_rows SET retry_at = now() WHERE error LIKE '%key_version%';
END
$$;

DROP FUNCTION weir.key_sequence_v108, weir.reference_prefix_v108, weir.last_drawn_v108, weir.moved_keys_v108,
    weir.mentions_v108, weir.creation_time_sql_v108, weir.primary_key_columns_v108, weir.twin_entry_v108,
    weir.row_time_sql_v108, weir.items_sql_v108, weir.restart_error_v108;
