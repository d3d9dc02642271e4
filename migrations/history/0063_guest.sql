-- +goose Up

-- weir's triggers on an application's table take no subtransaction, and keep only the columns that billing needs. An
-- escaped row is billed for one source alone. Publications of the application's go on working.

-- +goose StatementBegin
-- Returns a value of a type that says nothing, for a column that needs one. NULL if weir knows none.
CREATE FUNCTION weir.blank(type regtype) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN (SELECT CASE WHEN typcategory = 'S' OR type = 'bytea'::regtype THEN ''
                        WHEN typcategory = 'A' OR type IN ('json'::regtype, 'jsonb'::regtype) THEN '{}'
                        WHEN typcategory IN ('N', 'B') THEN '0'
                        WHEN typcategory = 'I' THEN '0.0.0.0'
                        WHEN type = 'uuid'::regtype THEN repeat('0', 32)
                        WHEN type = ANY ('{date, timestamp, timestamptz}'::regtype[]) THEN 'epoch' END
              FROM pg_type
             WHERE oid = type AND typtype = 'b');
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lists the columns of a table in their order, with NULL in place of each that billing needs: those that a view of
-- weir's reads, and those that identify a row. A restorable row also needs what it takes to insert it again.
CREATE FUNCTION weir.spare_columns(view text, relation regclass, restorable boolean) RETURNS name[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET jit = off SET enable_hashjoin = off SET enable_mergejoin = off AS $$
DECLARE
    readers weir.views[] := ARRAY(SELECT v FROM weir.views v WHERE v.view = spare_columns.view OR v.tables && ARRAY[relation, pg_partition_root(relation)]);
    behind  oid[] := ARRAY(SELECT unnest(tables) FROM unnest(readers) UNION SELECT relation);
    needed  name[] := ARRAY(SELECT unnest(columns || mark) FROM unnest(readers));
    key     oid := (SELECT indexrelid FROM pg_index -- the primary key, or one as good that holds no text
                     WHERE indrelid = relation AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                           SELECT FROM pg_attribute WHERE attrelid = relation AND attnum = ANY (indkey) AND (NOT attnotnull OR attcollation <> 0)))
                     ORDER BY indisprimary DESC, indexrelid LIMIT 1);
    keyed   boolean := key IS NOT NULL;
BEGIN
    needed := needed || ARRAY( -- weir.views learns of a new or renamed column only with the next pass
        WITH RECURSIVE reads (id, number) AS (
            SELECT to_regclass(format('weir.%I', r.view))::oid, 0 FROM unnest(readers) r
             UNION
            SELECT d.refobjid, d.refobjsubid -- OFFSET keeps each look-up one by index, however large the catalogs are
              FROM reads r,
                   LATERAL (SELECT oid FROM pg_rewrite WHERE ev_class = r.id AND rulename = '_RETURN' OFFSET 0) w,
                   LATERAL (SELECT * FROM pg_depend WHERE classid = 'pg_rewrite'::regclass AND objid = w.oid OFFSET 0) d
             WHERE d.refclassid = 'pg_class'::regclass
        )
        SELECT attname FROM reads JOIN pg_attribute ON attrelid = id AND attnum = number WHERE id = ANY (behind)
         UNION ALL
        SELECT attname
          FROM pg_index
          JOIN pg_attribute ON attrelid = relation AND attnum = ANY (indkey)
         WHERE indrelid = relation AND (indexrelid = key OR indisunique AND NOT keyed AND indpred IS NULL AND indexprs IS NULL)
         UNION ALL
        SELECT attname
          FROM pg_attribute
          LEFT JOIN pg_attrdef e ON adrelid = relation AND adnum = attnum
         WHERE attrelid = relation AND NOT keyed -- the ids that a sequence or a default gives out
           AND (attidentity <> '' OR atthasdef AND atttypid = 'uuid'::regtype OR EXISTS (
                SELECT FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid AND refclassid = 'pg_class'::regclass AND refobjid <> relation)));
    IF restorable THEN
        needed := needed || ARRAY(
            SELECT attname -- constraints, unique indexes, policies and the condition for final rows
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.refobjid AND attnum = d.refobjsubid
             WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (behind) AND d.refobjsubid > 0
               AND CASE d.classid
                   WHEN 'pg_constraint'::regclass THEN (SELECT contype <> 'n' FROM pg_constraint WHERE oid = d.objid)
                   WHEN 'pg_class'::regclass THEN (SELECT indisunique FROM pg_index WHERE indexrelid = d.objid)
                   WHEN 'pg_trigger'::regclass THEN (SELECT tgfoid = 'weir.mark_final'::regproc FROM pg_trigger WHERE oid = d.objid)
                   ELSE d.classid = 'pg_policy'::regclass END
             UNION ALL
            SELECT attname -- partition keys
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.objid AND attnum = d.objsubid
             WHERE d.classid = 'pg_class'::regclass AND d.objid = ANY (behind) AND d.objsubid > 0 AND d.deptype = 'i'
             UNION ALL
            SELECT attname -- a trigger of the application's may compute the usage from them
              FROM pg_trigger t
              JOIN pg_proc p ON p.oid = t.tgfoid AND p.pronamespace <> 'weir'::regnamespace
              JOIN pg_attribute ON attrelid = relation AND attnum > 0 AND strpos(lower(p.prosrc || encode(t.tgargs, 'escape')), lower(attname)) > 0
             WHERE t.tgrelid = ANY (behind) AND t.tgtype & 7 = 7 -- BEFORE INSERT FOR EACH ROW
             UNION ALL
            SELECT attname
              FROM pg_attribute
             WHERE attrelid = relation AND attnum > 0 AND attnotnull AND NOT atthasdef AND weir.blank(atttypid) IS NULL);
    END IF;
    needed := needed || ARRAY(
        SELECT base.attname
          FROM pg_attribute generated
          JOIN pg_attrdef e ON e.adrelid = relation AND e.adnum = generated.attnum
         CROSS JOIN LATERAL (SELECT * FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid OFFSET 0) d
          JOIN pg_attribute base ON base.attrelid = relation AND d.refobjid = relation AND base.attnum = d.refobjsubid
         WHERE generated.attrelid = relation AND (generated.attgenerated = 'v' OR restorable AND generated.attgenerated = 's')
           AND (generated.attname = ANY (needed) OR restorable AND generated.attnotnull));
    RETURN ARRAY(
        SELECT CASE WHEN attname <> ALL (needed) AND NOT (restorable AND (SELECT typnotnull FROM pg_type WHERE oid = atttypid)) THEN attname END
          FROM pg_attribute
         WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped
         ORDER BY attnum);
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Removes the columns of weir.spare_columns from a result of weir.row_json. In a row that is one string they become
-- NULL, if the row has as many columns as the list. Such a row can't be read without the value of a NOT NULL domain.
CREATE FUNCTION weir.without(data jsonb, spare name[], relation regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on AS $$
BEGIN
    IF jsonb_typeof(data) = 'object' THEN
        RETURN data - spare::text[];
    END IF;
    RETURN coalesce((SELECT to_jsonb('(' || string_agg(CASE WHEN spare[place] IS NULL OR typnotnull THEN field[1] ELSE '' END, ',' ORDER BY place) || ')')
                       FROM regexp_matches(substr(data #>> '{}', 2), '((?:"[^"]*")+|[^",)]*)[,)]', 'g') WITH ORDINALITY f (field, place)
                       LEFT JOIN pg_attribute ON attrelid = relation AND attname = spare[place]
                       LEFT JOIN pg_type t ON t.oid = atttypid
                     HAVING count(*) = cardinality(spare)), data);
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lists the other sources that read the marks of a source's tables. A new mark counts a row for all of them.
CREATE FUNCTION weir.sharers(view text) RETURNS SETOF text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
SELECT substr(v.view, 8)
  FROM weir.views v
 WHERE starts_with(sharers.view, 'source_') AND starts_with(v.view, 'source_') AND v.view <> sharers.view
   AND v.tables || ARRAY(SELECT id FROM weir.tables_behind(v.view, v.mark)) && ARRAY(SELECT id FROM weir.tables_behind(sharers.view, v.mark))
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the query of a view, in which the query instead takes the place of a table, also in the views that it reads.
-- NULL if the view doesn't read the table.
CREATE FUNCTION weir.view_over(view regclass, relation regclass, instead text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on AS $$
DECLARE
    query   text := rtrim(pg_get_viewdef(view), ';');
    used    record;
    shadow  text;
    shadows text;
BEGIN
    FOR used IN SELECT DISTINCT c.oid::regclass AS id, quote_ident(c.relname) AS name
                  FROM pg_rewrite w
                  JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid AND d.refclassid = 'pg_class'::regclass
                  JOIN pg_class c ON c.oid = d.refobjid AND c.oid <> view AND (c.oid = relation OR c.relkind = 'v')
                 WHERE w.ev_class = view AND w.rulename = '_RETURN' LOOP
        shadow := CASE used.id WHEN relation THEN instead ELSE weir.view_over(used.id, relation, instead) END;
        CONTINUE WHEN shadow IS NULL;
        shadows := concat_ws(', ', shadows, format('%s AS NOT MATERIALIZED (%s)', used.name, shadow));
        -- Without its schema, the name means the WITH query.
        query := regexp_replace(query, '((?:FROM|JOIN|ONLY|,\n) +\(*)' || regexp_replace(used.id::text, '\W', '\\\&', 'g') || '(?=[\s),]|$)',
                                '\1' || replace(used.name, '\', '\\'), 'g');
    END LOOP;
    RETURN 'WITH ' || shadows || ' SELECT * FROM (' || query || ') v';
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Counts a row for one source, and leaves its table as it is. The statement write updates or inserts the row with the
-- mark $2, and may read saved as $1. It is undone once the view has shown the row. The usage waits in weir.strays, from
-- where the next pass takes it to its windows. The caller has locked the source's cursor.
--
-- If the view makes several rows of a changed one, only those count that differ from before. To show those, the
-- statement revert gives the row the values of was, and returns whether it has them.
--
-- A row that can't be inserted has no write. The query unwritten, with the same parameters, then stands for the view.
CREATE FUNCTION weir.count_alone(source text, write text, saved jsonb, revert text, was jsonb, unwritten text DEFAULT NULL) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_column
DECLARE
    unused CONSTANT xid8 := '9223372036854775807';
    query  CONSTANT text := format('SELECT ARRAY(SELECT ROW(tenant_key, meter, round(value, least(scale(value), 20)), at, coalesce(dimensions, ''{}''), coalesce(key, ''''),
                                                            xact, now())::weir.usage FROM (%s) v WHERE xact = $2)',
                                   coalesce(unwritten, format('TABLE weir.%I', 'source_' || source)));
    shown  weir.usage[];
    former weir.usage[];
    exact  boolean;
    series text;
    u      weir.usage;
BEGIN
    BEGIN
        IF write IS NOT NULL THEN
            EXECUTE write USING saved, unused;
        ELSE
            SET LOCAL row_security = off; -- the caller reads the tables, and a policy must not hide a part of the usage
        END IF;
        EXECUTE query INTO shown USING saved, unused;
        IF write IS NULL AND shown = '{}' THEN
            RAISE EXCEPTION 'weir.source_% shows no usage for a saved row: the view leaves it out, or joins a row that is gone', count_alone.source
                USING ERRCODE = 'check_violation';
        END IF;
        IF was IS NOT NULL AND cardinality(shown) > 1 THEN
            EXECUTE revert INTO exact USING was, unused;
            IF exact IS NOT TRUE THEN
                RAISE EXCEPTION 'weir.source_% makes several rows of a changed one, and weir can''t tell which are billed', count_alone.source
                    USING ERRCODE = 'check_violation';
            END IF;
            EXECUTE query INTO former USING saved, unused;
            shown := ARRAY(SELECT r::weir.usage FROM (SELECT * FROM unnest(shown) EXCEPT ALL SELECT * FROM unnest(former)) r);
        END IF;
        RAISE SQLSTATE 'WEUND';
    EXCEPTION WHEN SQLSTATE 'WEUND' THEN
        NULL;
    END;
    FOREACH u IN ARRAY shown LOOP
        IF (octet_length(u.tenant_key) BETWEEN 1 AND 255 AND octet_length(u.meter) BETWEEN 1 AND 100 AND abs(u.value) < 1e30
            AND u.at >= '2000-01-01Z' AND u.at < '2200-01-01Z' AND octet_length(u.key) <= 255
            AND jsonb_typeof(u.dimensions) = 'object' AND octet_length(u.dimensions::text) <= 800) IS NOT TRUE THEN
            RAISE EXCEPTION 'weir.source_% shows a row without a valid tenant, meter, value, time, key or dimensions', count_alone.source
                USING ERRCODE = 'check_violation';
        END IF;
        series := u.dimensions::text;
        IF u.meter IN (SELECT meter FROM weir.weighted_meters) THEN -- a stray has one level, so spaces keep them apart
            SELECT coalesce(max(dimensions) || ' ', series) INTO series
              FROM weir.strays
             WHERE (source, meter, tenant_key, rtrim(dimensions), key) = (count_alone.source, u.meter, u.tenant_key, series, u.key)
               AND from_at BETWEEN date_bin('1 hour', u.at, '2000-01-01Z') AND u.at;
        END IF;
        INSERT INTO weir.strays AS s (source, tenant_key, meter, from_at, dimensions, key, to_at, rows, value, count, max, last, last_at)
        SELECT count_alone.source, u.tenant_key, u.meter,
               greatest(began, p.since, (SELECT max(moved_at) FROM weir.windows WHERE (tenant_key, meter) = (u.tenant_key, u.meter) AND moved_at <= u.at)),
               series, u.key, least(began + width, p.until), 1, u.value, CASE WHEN u.value < 0 THEN -1 ELSE 1 END, u.value, u.value, u.at
          FROM coalesce((SELECT m.width FROM weir.meters m WHERE meter = u.meter AND valid_from <= u.at ORDER BY valid_from DESC LIMIT 1), '1 hour') width,
               date_bin(width, u.at, '2000-01-01Z') began,
               weir.period(u.tenant_key, u.meter, u.at) p
            ON CONFLICT (source, meter, tenant_key, from_at, dimensions, key) DO UPDATE
           SET rows = s.rows + 1,
               value = s.value + excluded.value,
               count = s.count + excluded.count,
               max = greatest(s.max, excluded.max),
               last = CASE WHEN (excluded.last_at, excluded.last) > (s.last_at, s.last) THEN excluded.last ELSE s.last END,
               last_at = greatest(s.last_at, excluded.last_at);
    END LOOP;
    UPDATE weir.cursors SET rows = rows + cardinality(shown), written_at = CASE WHEN copied THEN written_at ELSE now() END
     WHERE source = count_alone.source;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Fails if a publication would send a new column of a table to its subscribers: one that lacks the column stops. Call it
-- before the table gets its mark.
CREATE FUNCTION weir.refuse_published(relation regclass, mark name) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    published record;
BEGIN
    WITH RECURSIVE family (id) AS (
        SELECT relation::oid UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = id
    ), sent AS (
        SELECT p.pubname, c.oid::regclass AS id,
               -- A column list must cover the replica identity, and FULL includes the mark.
               CASE WHEN r.oid IS NOT NULL AND c.relkind = 'r' AND c.relreplident <> 'f'
                     AND NOT EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid)
                    THEN format('ALTER PUBLICATION %1$I DROP TABLE ONLY %2$s; ALTER PUBLICATION %1$I ADD TABLE ONLY %2$s (%3$s)%4$s;', p.pubname, c.oid::regclass,
                                (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
                                  WHERE attrelid = c.oid AND attnum > 0 AND attname = ANY (t.attnames) AND attname <> mark AND attgenerated = ''),
                                ' WHERE (' || t.rowfilter || ')') END AS listing
          FROM pg_publication p
          JOIN pg_publication_tables t USING (pubname)
          JOIN pg_namespace n ON n.nspname = t.schemaname
          JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
          LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid
         WHERE p.pubname <> 'weir' AND (r.prattrs IS NULL OR mark = ANY (t.attnames))
           AND (c.oid IN (TABLE family) OR c.oid IN (SELECT pg_partition_ancestors(relation)))
    )
    SELECT string_agg(DISTINCT quote_ident(pubname), ', ') AS names,
           CASE WHEN count(listing) = count(*) THEN string_agg(listing, ' ' ORDER BY pubname, id) END AS listings
      INTO published
      FROM sent;
    IF published.names IS NOT NULL THEN
        RAISE EXCEPTION E'% is in the publication %, and a subscriber stops if it lacks the column %.\nAdd it on each subscriber:\n  %', relation, published.names, mark,
            format('ALTER TABLE %s ADD COLUMN %I xid8;', relation, mark)
            || coalesce(E'\nOr publish only the other columns, and add future ones to this list yourself:\n  BEGIN; ' || published.listings || ' COMMIT;', '')
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$$;
-- +goose StatementEnd

REVOKE ALL ON FUNCTION weir.blank, weir.spare_columns, weir.without, weir.sharers, weir.view_over, weir.count_alone, weir.refuse_published FROM PUBLIC;

-- +goose StatementBegin
-- The trigger on an application's table that fills weir.escaped_rows. Its arguments are the view and the mark's column.
-- It changes no row and refuses none.
CREATE OR REPLACE FUNCTION weir.note_escape()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
 SET extra_float_digits TO '1'
 SET plan_cache_mode TO 'force_generic_plan'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_variable
DECLARE
    own     xid8 := pg_current_xact_id_if_assigned();
    counted pg_snapshot;
    oldest  xid8;    -- no row with a lower mark waits for weir
    reused  boolean; -- the server's transaction ids went backwards
    shown   text;    -- SQL for a hash of the columns that the view reads
    former  text := 'old_rows t'; -- SQL for the rows as they were before the statement
    escaped text;    -- a query of the rows to note
    spare   name[];  -- the columns that the notes leave out
    added   bigint;
    passed  bigint;
    hashes  bigint[];
    suspect boolean;
    moving  text := current_setting('weir.moving', true); -- on, or billing within weir.bill_escaped
    callers text;
    renewed text := 'false'; -- SQL for whether a row has got a new mark by accident
    -- The queries have the parameters $1 own, $2 reused, $3 oldest, $4 counted, $5 the view and $6 the table.
    staged  CONSTANT text := 'EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = mark AND ''subscription_'' || s.subscription = $5)';
BEGIN
    IF TG_NARGS <> 2 THEN
        RAISE EXCEPTION 'weir.note_escape() belongs to the triggers of weir.guard alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF own IS NULL AND TG_OP <> 'TRUNCATE' OR moving = 'billing' AND TG_OP = 'INSERT' THEN
        RETURN NULL;
    ELSIF TG_ARGV[1] = 'weir_xact' THEN
        SELECT snapshot INTO counted FROM weir.cursors WHERE source = substr(TG_ARGV[0], 8);
    ELSE
        SELECT snapshot INTO counted FROM weir.subscriptions WHERE name = substr(TG_ARGV[0], 14);
        IF TG_OP IN ('DELETE', 'TRUNCATE') THEN
            SELECT xact INTO oldest FROM weir.staged_rows ORDER BY xact LIMIT 1;
        END IF;
    END IF;
    IF counted IS NULL OR NOT EXISTS (SELECT FROM weir.views v WHERE v.view = TG_ARGV[0] AND (TG_RELID = ANY (v.tables) OR pg_partition_root(TG_RELID) = ANY (v.tables))) THEN
        RETURN NULL; -- no longer a table of the view
    END IF;
    reused := pg_visible_in_snapshot(own, counted);
    oldest := least(oldest, pg_snapshot_xmin(counted));

    -- An ordinary statement ends after one test and its tally. Postgres keeps the plan of a test that isn't in EXECUTE.
    -- THIS BLOCK ONLY READS, and names every column that the writes below it use. If a block that catches errors wrote,
    -- it would take a subtransaction's id, and 65 of those in one transaction slow down every snapshot on the server.
    BEGIN
        IF TG_OP = 'INSERT' AND TG_ARGV[1] = 'weir_xact' THEN
            SELECT count(*) FILTER (WHERE t.weir_xact = own), bool_or(t.weir_xact NOT IN (own, '1')) INTO added, suspect FROM new_rows t;
        ELSIF TG_OP = 'INSERT' THEN
            EXECUTE format('SELECT count(*) FILTER (WHERE %1$I = $1), bool_or(%1$I NOT IN ($1, ''1'')) FROM new_rows', TG_ARGV[1]) INTO added, suspect USING own;
        ELSIF TG_OP = 'UPDATE' THEN
            shown := weir.digest(TG_ARGV[0], TG_RELID, false);
            EXECUTE format('SELECT (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM old_rows) <> (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM new_rows)', TG_ARGV[1], shown) INTO suspect;
        ELSIF TG_OP = 'TRUNCATE' THEN -- it also fires the triggers of the partitions that have one
            suspect := true;
            former := format('%s t WHERE %I > ''0'' AND (tableoid = $6 OR tableoid NOT IN (SELECT relation FROM weir.guards($5) WHERE job = ''emptied''))', TG_RELID::regclass, TG_ARGV[1]);
            EXECUTE format('SELECT t.* FROM %s t WHERE %I > ''0'' LIMIT 0', TG_RELID::regclass, TG_ARGV[1]);
        ELSIF TG_ARGV[1] = 'weir_xact' THEN
            SELECT bool_or(t.weir_xact >= oldest), count(*) FILTER (WHERE pg_visible_in_snapshot(t.weir_xact, counted)) INTO suspect, passed FROM old_rows t;
            shown := CASE WHEN passed > 0 AND moving IS DISTINCT FROM 'on' AND NOT reused THEN weir.digest(TG_ARGV[0], TG_RELID, true) END;
            IF shown IS NOT NULL THEN
                EXECUTE format('SELECT %s FROM old_rows LIMIT 0', shown);
            END IF;
        ELSE
            EXECUTE format('SELECT true FROM old_rows WHERE %I >= $1', TG_ARGV[1]) INTO suspect USING oldest;
        END IF;
    EXCEPTION WHEN undefined_column OR insufficient_privilege THEN -- the mark is gone, or weir may not read a truncated table
        RAISE WARNING 'weir.%: rows of this statement may go unbilled: %', TG_ARGV[0], SQLERRM;
        RETURN NULL;
    END;
    IF TG_OP = 'DELETE' AND shown IS NOT NULL THEN -- an array holds a limited number of hashes
        FOR hashes IN EXECUTE format('SELECT array_agg(%1$s) FROM old_rows WHERE weir_xact <> ''1'' AND pg_visible_in_snapshot(weir_xact, $1) ' || CASE WHEN passed > 1000000 THEN 'GROUP BY %1$s %% $2' ELSE '' END,
                                     shown) USING counted, passed / 1000000 LOOP
            INSERT INTO weir.tallies (view, mark, rows, removed) VALUES (TG_ARGV[0], own, 0, hashes);
        END LOOP;
    END IF;
    IF added > 0 AND NOT reused THEN
        INSERT INTO weir.tallies (view, mark, rows) VALUES (TG_ARGV[0], own, added);
    ELSIF suspect AND TG_OP <> 'INSERT' THEN
        EXECUTE format('INSERT INTO weir.tallies (view, mark, rows) SELECT $5, mark, sum(n) FROM (SELECT %I, -1 FROM %s %s) w (mark, n)
                         WHERE mark >= $3 AND NOT pg_visible_in_snapshot(mark, $4) GROUP BY mark HAVING sum(n) < 0 OR sum(n) > 0 AND mark = $1', TG_ARGV[1], former,
                       CASE TG_OP WHEN 'UPDATE' THEN format('UNION ALL SELECT %1$I, 1 FROM new_rows', TG_ARGV[1]) END)
          USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID;
    END IF;
    IF (CASE moving WHEN 'billing' THEN false WHEN 'on' THEN added > 0 AND TG_ARGV[1] = 'weir_xact' ELSE suspect OR reused END) IS NOT TRUE THEN
        RETURN NULL;
    END IF;

    -- A new mark is meant only if the statement spells it out. Its value is the same as that of an upsert's excluded row.
    GET DIAGNOSTICS callers = PG_CONTEXT;
    IF TG_OP = 'UPDATE' AND TG_ARGV[1] = 'weir_xact' AND concat_ws(' ', current_query(), callers) !~* 'weir_xact"?\s*=\s*\(?(default\M|(pg_catalog\.)?pg_current_xact_id)' THEN
        renewed := format('(mark <> earlier AND earlier NOT IN (''1'', $1) AND earlier >= %L AND NOT pg_visible_in_snapshot(mark, $4))',
                          (SELECT CASE WHEN v.final IS NULL THEN '0' ELSE '1' END FROM weir.views v WHERE v.view = TG_ARGV[0]));
    END IF;
    escaped := CASE
        WHEN moving = 'on' THEN 'SELECT ''renewed'', ''2''::xid8, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.weir_xact = $1'
        WHEN TG_OP = 'INSERT' THEN format('SELECT ''copied'', t.%1$I, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.%1$I <> ''1'' AND (t.%1$I <> $1 OR $2)', TG_ARGV[1])
        -- Postgres lists the two versions of the rows in the same order, also of those that move to another partition.
        WHEN TG_OP = 'UPDATE' THEN format('SELECT CASE WHEN %4$s THEN ''renewed'' WHEN mark = $1 THEN ''copied'' ELSE ''changed'' END,
                                          CASE WHEN %4$s THEN earlier ELSE mark END, weir.row_json(n.r), weir.row_json(o.r)
                                     FROM (SELECT row_number() OVER (), %1$I, %2$s, coalesce(t.*) FROM old_rows t) o (i, earlier, shown, r)
                                     JOIN (SELECT row_number() OVER (), %1$I, %2$s, coalesce(t.*) FROM new_rows t) n (i, mark, shown, r) USING (i)
                                    WHERE %4$s OR CASE mark WHEN $1 THEN $2 AND earlier <> $1
                                                  ELSE (mark > ''2'' OR mark = ''2'' AND earlier = ''2'') AND (mark, n.shown) <> (earlier, o.shown) AND NOT %3$s END', TG_ARGV[1], shown, staged, renewed)
        ELSE format('SELECT ''deleted'', mark, weir.row_json(r), NULL::jsonb FROM (SELECT %I, coalesce(t.*) FROM %s) o (mark, r)
                      WHERE mark >= $3 AND (NOT pg_visible_in_snapshot(mark, $4) OR %s)', TG_ARGV[1], former, staged) END;
    spare := weir.spare_columns(TG_ARGV[0], TG_RELID, restorable => TG_ARGV[1] <> 'weir_xact' AND (TG_OP <> 'UPDATE' OR reused));
    EXECUTE format('INSERT INTO weir.escaped_rows (view, relation, what, mark, data, was)
                    SELECT $5, $6, what, mark, weir.without(data, $7, $6), weir.without(was, $7, $6) FROM (%s OFFSET 0) e (what, mark, data, was)', escaped)
      USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID, spare;
    RETURN NULL;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Has the escaped rows of one kind counted, and returns their number. A deleted row is inserted again. Any other row gets
-- a new mark, and so counts with its whole present value. If the mark stands for other usage too, that of another
-- source or of another row of the view, weir.count_alone counts the row instead. It also counts a deleted row whose note
-- lacks a column that the table's constraints, partitioning or triggers need.
CREATE OR REPLACE FUNCTION weir.bill_escaped(view text, what text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = bill_escaped.view);
    tops   regclass[] := ARRAY(SELECT id FROM weir.tables_behind(view, known.mark) WHERE top);
    e      weir.escaped_rows;
    target regclass;
    kept   text;
    keys   text;
    fields text[];
    filled text[]; -- SQL for their values
    same   text;
    spare  name[];
    unused name[]; -- the columns that an INSERT into an attached table can do without
    scant  boolean; -- the note lacks another one
    listed text;   -- SQL for all columns of the saved row
    write  text;
    reset  text;   -- SQL that sets a row's columns to the saved ones
    fanned xid8;   -- the mark that alone was found for
    taken  text[] := '{}'; -- the places of the changed rows that were counted without a new mark
    lost   text;
    place  record;
    latest jsonb;
    unsure boolean;
    billed bigint := 0;
    barred bigint := 0;
    reason text;
    gone   bigint := 0;
    moving text := coalesce(current_setting('weir.moving', true), '');
    marks  name[] := ARRAY(SELECT mark FROM weir.views);
    reads  name[] := ARRAY(SELECT unnest(columns) FROM weir.tables_behind(view, known.mark) WHERE top EXCEPT SELECT known.mark);
    shared boolean := EXISTS (SELECT FROM weir.sharers(view));
    alone  boolean := shared;
    twins  bigint[] := ARRAY(SELECT unnest(array_agg(r.id)) FROM weir.escaped_rows r -- one row may have been put back, and deleted again
                              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what GROUP BY r.data HAVING count(*) > 1);
BEGIN
    IF tops = '{}' OR (what IN ('copied', 'changed', 'deleted', 'renewed')) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.bill_escaped: name the view, as source_NAME or subscription_NAME, and copied, changed, deleted or renewed' USING ERRCODE = 'invalid_parameter_value';
    ELSIF pg_visible_in_snapshot(pg_current_xact_id(), weir.counted(view)) THEN
        RAISE EXCEPTION 'weir.bill_escaped: the server''s transaction ids went backwards: try again when they have passed %', pg_snapshot_xmax(weir.counted(view))
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF what = 'deleted' AND EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = bill_escaped.view AND r.what = 'renewed' AND pg_visible_in_snapshot(r.mark, weir.counted(r.view))) THEN
        RAISE EXCEPTION 'weir.bill_escaped: a deleted row may be a renewed one, which is billed: run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors SET cut = cut + 1, written_at = CASE WHEN copied THEN written_at ELSE now() END WHERE 'source_' || source = view;
    PERFORM set_config('weir.moving', 'billing', true);
    SET CONSTRAINTS ALL IMMEDIATE; -- a deferred one would refuse the commit, and so all rows
    FOR e IN SELECT * FROM weir.escaped_rows r
              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what
                AND (r.certain OR r.what = 'renewed' OR (r.what = 'deleted') <> pg_visible_in_snapshot(r.mark, weir.counted(r.view)))
              ORDER BY CASE r.what WHEN 'renewed' THEN -r.id ELSE r.id END
                FOR UPDATE LOOP
        target := CASE WHEN cardinality(tops) = 1 THEN tops[1] ELSE coalesce(pg_partition_root(e.relation), e.relation) END;
        -- Starting from a row of NULLs, no domain checks a column that the note lacks.
        kept := format(CASE jsonb_typeof(e.data) WHEN 'string' THEN '(SELECT (($1 #>> ''{}'')::%s).*)' ELSE 'jsonb_populate_record(ROW((NULL::%1$s).*)::%1$s, $1)' END, target);
        IF what = 'changed' AND starts_with(view, 'source_') AND NOT shared AND e.mark IS DISTINCT FROM fanned THEN
            fanned := e.mark;
            EXECUTE format('SELECT (SELECT count(*) FROM weir.%I WHERE xact = $1) > (SELECT count(*) FROM (%s) t)', view,
                           (SELECT string_agg(format('SELECT FROM %s WHERE weir_xact = $1', t), ' UNION ALL ') FROM unnest(tops) t)) INTO alone USING e.mark;
        END IF;
        spare := weir.spare_columns(view, target, restorable => known.mark <> 'weir_xact' AND what IN ('copied', 'deleted'));
        unused := CASE WHEN known.mark = 'weir_xact' AND what IN ('copied', 'deleted') THEN weir.spare_columns(view, target, restorable => true) END;
        SELECT string_agg(format('t.%1$I = k.%1$I', attname), ' AND ') FILTER (WHERE attnum = ANY (p.key)),
               array_agg(quote_ident(attname) ORDER BY attnum) FILTER (WHERE value IS NOT NULL),
               array_agg(value ORDER BY attnum) FILTER (WHERE value IS NOT NULL),
               string_agg(format('%1$I = k.%1$I', attname), ', ') FILTER (WHERE saved AND NOT marking AND attgenerated = '' AND attidentity <> 'a'),
               string_agg(format('t.%1$I::text IS NOT DISTINCT FROM k.%1$I::text', attname), ' AND ') FILTER (WHERE saved AND NOT marking),
               string_agg(quote_ident(attname), ', ') FILTER (WHERE NOT saved AND NOT marking AND attgenerated = '' AND (attnum = ANY (p.key)
                   OR attname = ANY (reads) AND (p.key IS NULL OR what IN ('copied', 'deleted'))
                   OR attname <> ALL (array_remove(spare, NULL)) AND EXISTS ( -- a column that billing needs may have had this name
                      SELECT FROM jsonb_each(CASE WHEN jsonb_typeof(e.data) = 'object' THEN e.data END) j
                       WHERE j.key::name NOT IN (SELECT a.attname FROM pg_attribute a WHERE a.attrelid = target)))),
               bool_or(NOT saved AND NOT marking AND attname <> ALL (array_remove(unused, NULL))),
               string_agg(CASE WHEN attname = known.mark THEN '$2'
                               WHEN attgenerated = 'v' THEN format('(%s)::%s', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod))
                               ELSE quote_ident(attname) END, ', ' ORDER BY attnum)
          INTO keys, fields, filled, reset, same, lost, scant, listed
          FROM pg_attribute
          LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
          LEFT JOIN (SELECT indkey::int2[] AS key FROM pg_index -- the primary key, or else a unique key that the row has values for
                      WHERE indrelid = target AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                            SELECT FROM pg_attribute a WHERE a.attrelid = target AND a.attnum = ANY (indkey) AND e.data ->> a.attname IS NULL))
                      ORDER BY indisprimary DESC, indexrelid LIMIT 1) p ON true
         CROSS JOIN LATERAL (SELECT e.data ? attname OR jsonb_typeof(e.data) = 'string' AND attname <> ALL (array_remove(spare, NULL)), attname = ANY (marks)) c (saved, marking)
         CROSS JOIN LATERAL (SELECT CASE WHEN attgenerated <> '' THEN NULL
                                         WHEN attname = known.mark THEN '$2'
                                         WHEN marking THEN format('least(coalesce(%I, ''0''), ''2'')', attname)
                                         WHEN saved THEN quote_ident(attname)
                                         WHEN attnotnull AND NOT atthasdef AND attidentity = '' AND attname = ANY (spare) THEN quote_literal(weir.blank(atttypid)) END) v (value)
         WHERE attrelid = target AND attnum > 0 AND NOT attisdropped;
        IF lost IS NOT NULL THEN
            RAISE EXCEPTION 'weir.bill_escaped: the saved row % has no value for % of %, so nothing is billed', e.id, lost, target USING ERRCODE = 'undefined_column',
                HINT = 'If a column was renamed, run UPDATE weir.escaped_rows SET data = data - ''OLD'' || jsonb_build_object(''NEW'', data -> ''OLD'') WHERE data ? ''OLD'', and try again.';
        END IF;
        EXECUTE format('SELECT t.tableoid AS part, t.ctid AS id, t.%3$I AS mark FROM %1$s t, %2$s k WHERE %4$s AND t.tableoid::text || t.ctid::text <> ALL ($3) LIMIT 1 FOR NO KEY UPDATE OF t',
                       target, kept, known.mark,
                       format(CASE WHEN what = 'renewed' THEN 't.%1$I = k.%1$I AND %2$s'
                                   WHEN what <> 'deleted' THEN 't.%1$I = $2 AND %2$s'
                                   WHEN keys IS NOT NULL THEN 't.%1$I IN ($2, ''2'') AND %2$s AND %3$s'
                                   ELSE 'false' END, known.mark, coalesce(keys, same), same))
           INTO place USING e.data, e.mark, taken;
        IF what = 'renewed' THEN
            IF place.id IS NULL AND keys IS NULL THEN
                EXECUTE format('SELECT true FROM %s t, %s k WHERE t.weir_xact = k.weir_xact LIMIT 1', target, kept) INTO unsure USING e.data;
                IF unsure THEN
                    RAISE EXCEPTION 'weir.bill_escaped: % has no key, and a renewed row has changed since, so it can''t be found', target USING ERRCODE = 'no_data_found',
                        HINT = 'weir.escaped_rows has the new marks in data. In the rows that have them, set weir_xact to ''2'' if they are billed, or else to DEFAULT. Then try again.';
                END IF;
            END IF;
            EXECUTE format('UPDATE %s t SET weir_xact = $3 WHERE t.tableoid = $1 AND t.ctid = $2 RETURNING weir.row_json(t.*)', target)
               INTO latest USING place.part, place.id, e.mark;
            IF place.id IS NULL AND shared THEN -- the call for another source may have restored its mark
                EXECUTE format('SELECT weir.row_json(t.*) FROM %s t, %s k WHERE t.weir_xact <= $2 AND %s LIMIT 1', target, kept, coalesce(keys, same))
                   INTO latest USING e.data, greatest(e.mark, '2');
            END IF;
            IF latest IS NULL THEN -- it was deleted since, so its note gets the mark back
                EXECUTE format('UPDATE weir.escaped_rows SET mark = $3 WHERE view = $2 AND id = (
                                SELECT d.id FROM weir.escaped_rows d, LATERAL %s t, %s k WHERE d.view = $2 AND d.what = ''deleted'' AND d.mark = k.weir_xact AND %s ORDER BY %s DESC LIMIT 1)
                                RETURNING data', replace(kept, '$1', 'd.data'), kept, coalesce(keys, 'true'), same) INTO latest USING e.data, e.view, e.mark;
                DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.what = 'deleted' AND r.mark = e.mark AND r.data = latest AND pg_visible_in_snapshot(r.mark, weir.counted(r.view));
            END IF;
            -- What remains is a change, if the row differs from the one that was counted. Only so can the note be deleted.
            UPDATE weir.escaped_rows r SET what = 'changed', certain = true, data = coalesce(weir.without(latest, spare, target), r.data) WHERE r.view = e.view AND r.id = e.id;
            billed := billed + (latest IS NOT NULL)::int;
            CONTINUE WHEN e.mark > '0' AND e.was IS NOT NULL AND pg_visible_in_snapshot(e.mark, weir.counted(view))
                      AND (latest IS NULL OR jsonb_typeof(latest) = 'string' OR EXISTS (SELECT FROM unnest(reads) c WHERE latest -> c::text IS DISTINCT FROM e.was -> c::text));
        ELSIF place.id IS NOT NULL AND (what <> 'deleted' OR place.mark = '2') AND NOT alone THEN
            EXECUTE format('UPDATE %s SET %I = pg_current_xact_id() WHERE tableoid = $1 AND ctid = $2', target, known.mark) USING place.part, place.id;
            billed := billed + 1;
        ELSIF (CASE WHEN place.id IS NULL THEN what <> 'changed' ELSE what <> 'deleted' OR place.mark = '2' END) THEN
            IF place.id IS NULL THEN
                write := format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM %s k', target, array_to_string(fields, ', '), array_to_string(filled, ', '), kept);
            ELSE
                write := format('UPDATE %s SET weir_xact = $2 WHERE tableoid = %s AND ctid = %L', target, place.part, place.id);
            END IF;
            BEGIN
                IF scant AND place.id IS NULL THEN
                    EXECUTE format('SELECT true FROM %s t, %s k WHERE %s', target, kept, coalesce(keys, 'false')) INTO unsure USING e.data;
                    IF unsure OR keys IS NOT NULL AND e.id = ANY (twins) THEN
                        RAISE EXCEPTION 'a row of %, or an equal note, has the key of the saved row %', target, e.id USING ERRCODE = 'unique_violation';
                    END IF;
                    PERFORM weir.count_alone(substr(view, 8), NULL, e.data, NULL, NULL,
                        weir.view_over(format('weir.%I', view)::regclass, target, format('TABLE %s UNION ALL SELECT %s FROM %s k', target, listed, kept)));
                ELSIF alone THEN
                    PERFORM weir.count_alone(substr(view, 8), write, e.data,
                        format('UPDATE %s t SET %s FROM %s k WHERE t.weir_xact = $2 RETURNING %s', target, coalesce(reset, 'weir_xact = $2'), kept, same),
                        CASE what WHEN 'changed' THEN e.was END);
                ELSE
                    EXECUTE write USING e.data, pg_current_xact_id();
                END IF;
                billed := billed + 1;
                IF what = 'changed' THEN
                    taken := taken || (place.part::text || place.id::text);
                END IF;
            EXCEPTION WHEN integrity_constraint_violation THEN
                barred := barred + 1;
                reason := SQLERRM;
                CONTINUE;
            END;
        ELSIF place.id IS NULL THEN
            EXECUTE format('SELECT true FROM %s t, %s k WHERE %s LIMIT 1', target, kept, coalesce(keys, same)) INTO unsure USING e.data;
            IF unsure IS NULL AND NOT EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = e.view AND r.id > e.id AND r.mark = e.mark AND r.was = e.data) THEN
                gone := gone + 1;
                CONTINUE;
            END IF;
        END IF; -- else a deleted row that is back already, or an earlier version of a changed one
        DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.id = e.id;
    END LOOP;
    PERFORM set_config('weir.moving', moving, true);
    IF barred > 0 THEN
        RAISE WARNING 'weir.bill_escaped: rows that a constraint refuses stay in weir.escaped_rows, % in all: %', barred, reason
            USING HINT = format('Correct them in its column data, and call weir.bill_escaped again. Or %s, and delete them from weir.escaped_rows.',
                                CASE WHEN starts_with(view, 'source_') THEN 'record their usage in weir.usage' ELSE 'enqueue their items yourself' END);
    END IF;
    IF gone > 0 THEN
        RAISE WARNING 'weir.bill_escaped: changed rows that were deleted since stay in weir.escaped_rows, % in all', gone
            USING HINT = 'Insert rows with the usage that isn''t billed. Then delete these from weir.escaped_rows.';
    END IF;
    RETURN billed;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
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
    -- A snapshot doesn't list its own transaction as running.
    INSERT INTO weir.subscriptions (name, snapshot)
    SELECT subscribe.name, format('%s:%s:%s', pg_snapshot_xmin(ended), pg_snapshot_xmax(ended), string_agg(id::text, ',' ORDER BY id))::pg_snapshot
      FROM (SELECT pg_snapshot_xip(ended) UNION SELECT own WHERE own < pg_snapshot_xmax(ended)) running (id);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Takes from everybody what default privileges gave them on a partition: rows are read and written through weir.usage.
-- It has no key, so only with a full replica identity does Postgres let a person delete rows from it if it is published.
CREATE OR REPLACE FUNCTION weir.close_partition(part text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    grantee text;
BEGIN
    EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL', part);
    FOR grantee IN
        SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.relnamespace = 'weir'::regnamespace AND c.relname = part AND a.grantee <> c.relowner AND a.privilege_type <> 'SELECT'
    LOOP
        EXECUTE format('REVOKE INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER ON weir.%I FROM %s', part, grantee);
    END LOOP;
END
$function$;
-- +goose StatementEnd

-- The notes that are stored lose those columns too. The table of a note may be gone: then one of its view stands in.
WITH noted AS MATERIALIZED (
    SELECT n.*, present, weir.spare_columns(n.view, present, restorable) AS spare
      FROM (SELECT DISTINCT view, relation, starts_with(view, 'subscription_') AND what IN ('copied', 'deleted') AS restorable FROM weir.escaped_rows WHERE what <> 'lost') n
      JOIN weir.views v USING (view)
     CROSS JOIN LATERAL (SELECT oid FROM pg_class WHERE oid = ANY (v.tables || n.relation) ORDER BY oid <> n.relation, relispartition LIMIT 1) c (present)
)
UPDATE weir.escaped_rows e
   SET data = weir.without(data, spare, present),
       was = weir.without(was, spare, present)
  FROM noted n
 WHERE (e.view, e.relation, starts_with(e.view, 'subscription_') AND e.what IN ('copied', 'deleted')) = (n.view, n.relation, n.restorable)
   AND e.what <> 'lost';

-- This comes last, since producers wait from here until the commit. Rows with another server's transaction ids lie in
-- the default partition, or in one that is still to be filled.
-- +goose StatementBegin
DO $$
DECLARE
    part regclass;
BEGIN
    ALTER TABLE weir.usage REPLICA IDENTITY FULL;
    FOR part IN SELECT c.oid
                  FROM pg_inherits i
                  JOIN pg_class c ON c.oid = i.inhrelid
                 WHERE i.inhparent = 'weir.usage'::regclass
                   AND NOT EXISTS (SELECT FROM weir.usage_partitions p WHERE p.name = c.relname AND p.name <> 'usage_default' AND p.hi < pg_snapshot_xmin(pg_current_snapshot())) LOOP
        EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', part);
    END LOOP;
END
$$;
-- +goose StatementEnd
