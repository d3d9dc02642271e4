-- +goose Up

-- +goose StatementBegin
-- Returns the condition for a draft: a row of an outbox table that is neither pending nor marked, so that an UPDATE may yet
-- make it pending. It knows a mark by a constant, or by a value where pending asks for NULL. With any other mark, all rows
-- that aren't pending count as drafts. It is NULL if there can be none, or if rows have no order.
CREATE OR REPLACE FUNCTION weir.draft_sql(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    assignment constant text := $$(?:^|,)\s*(?:(\w+)|"(\w+)")\s*=\s*(?:('[^']*'|\d+|true|false|null)(?:::[\w."]+)?\s*(?=,|$))?$$;
    pending    constant text := entry.settings ->> 'pending';
    marked     text;
BEGIN
    IF pending = 'true' OR entry.settings ->> 'order_key' = 'NULL' THEN
        RETURN NULL;
    ELSIF entry.settings ? 'set' AND pending ~* '^\s*(\w+|"\w+")\s+is\s+null\s*$' THEN -- any value is the mark
        RETURN NULL;
    END IF;
    SELECT string_agg(CASE WHEN part[3] IS NOT NULL
                           THEN format('%I::text IS NOT DISTINCT FROM %s::%s::text', attname, part[3], format_type(atttypid, atttypmod))
                           WHEN pending ~* format('\m%s"?\s+is\s+null', attname)
                           THEN format('%I IS NOT NULL', attname) END, ' AND ' ORDER BY attnum)
      INTO marked
      FROM regexp_matches(entry.settings ->> 'set', assignment, 'gi') part
      JOIN pg_attribute ON attrelid = to_regclass(entry.relation) AND attname = coalesce(lower(part[1]), part[2])::name
     WHERE weir.mentions(pending, attname);
    RETURN format(E'((%s\n) OR %s) IS NOT TRUE', pending, coalesce(marked, 'false'));
END
$function$;

-- Looks for a draft (see weir.draft_sql) in about so many pages of an outbox table. Its partitions are read side by side,
-- each from the same page on. finished says that no page is left.
CREATE OR REPLACE FUNCTION weir.find_draft(subscription text, INOUT next_page bigint, pages integer, OUT has_draft boolean, OUT finished boolean)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
AS $function$
DECLARE
    entry constant weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    draft constant text := weir.draft_sql(entry);
    first constant bigint := next_page;
BEGIN
    has_draft := false;
    finished := true;
    IF entry.name IS NULL OR draft IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    SELECT first + step, first + step >= largest
      INTO next_page, finished
      FROM (SELECT greatest(pages / greatest(count(*), 1), 1) AS step, coalesce(max(size), 0) AS largest
              FROM (SELECT pg_relation_size(t) / current_setting('block_size')::int AS size
                      FROM unnest(weir.with_descendants(entry.relation::regclass)) t) tables
             WHERE size > first) unread;
    EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE ctid >= $1 AND ctid < $2 AND %s)', entry.relation, draft)
       INTO has_draft USING format('(%s,0)', first)::tid, format('(%s,0)', next_page)::tid;
END
$function$;
REVOKE ALL ON ROUTINE weir.find_draft(text,bigint,integer) FROM PUBLIC;

-- Returns what a relay's knowledge of an outbox table rests on, in two words: a hash of the server, the table and the
-- settings, and one of the held lines, which must be sorted.
CREATE OR REPLACE FUNCTION weir.move_basis(entry weir.outbox_tables, held_lines text[])
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id      constant oid := to_regclass(entry.relation);
    started constant numeric := extract(epoch FROM pg_postmaster_start_time()); -- a failover may undo moves
BEGIN
    RETURN hashtextextended(concat_ws(' ', id, pg_relation_filenode(id), started, entry.key, entry.settings), 0)
           || ' ' || hashtextextended(held_lines::text, 0);
END
$function$;
REVOKE ALL ON ROUTINE weir.move_basis(weir.outbox_tables,text[]) FROM PUBLIC;

-- Reads a page of an outbox table and moves it, whatever its rows are like: it holds those that are locked or fail, and
-- releases those that it has moved. Arguments and results are those of weir.move_next, which has the lock. since is when
-- the table was last known to be empty. soon says that a held row needs another try before long.
CREATE OR REPLACE FUNCTION weir.move_carefully(entry weir.outbox_tables, page_size integer, since timestamp with time zone, crowded boolean, announced text[], unannounced bigint[], known_basis text, INOUT holding boolean, OUT reached integer, OUT emptied boolean, OUT more boolean, OUT soon boolean, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT held jsonb, OUT undone text[], OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT basis text)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    partial   constant boolean := unannounced IS NULL; -- the announced rows are only the first of a backlog
    search    boolean;
    retried   text[] := '{}'; -- the held lines that get another try
    left_out  text[] := '{}'; -- the other held lines
    first     text[];
    read_page text;
    page      record;
    waited    timestamptz[];
    done      record;
BEGIN
    IF holding THEN -- only a few rows with errors get another try in one move, so that they don't delay new rows
        SELECT coalesce(array_agg(h.line) FILTER (WHERE h.again), '{}'),
               array_agg(h.key) FILTER (WHERE h.again), -- a correction changes cmin too
               coalesce(array_agg(h.line ORDER BY h.line) FILTER (WHERE NOT h.again), '{}'),
               bool_or(h.locked OR h.due)
          INTO retried, first, left_out, soon
          FROM (SELECT h.line, h.key, h.locked, h.retry_at <= now() AS due,
                       h.retry_at <= now() AND (h.locked OR row_number() OVER (PARTITION BY h.locked ORDER BY h.retry_at) <= 20) AS again
                  FROM weir.held_rows h
                 WHERE h.subscription = entry.name) h;
    END IF;
    first := first || entry.undone;

    IF crowded AND retried = '{}' THEN
        running := weir.running_transactions();
        basis := weir.move_basis(entry, left_out);
    END IF;
    read_page := 'SELECT * FROM weir.page_of_' || entry.name || '($1, $2, $3, $4, $5)
                  page (rows, tables, places, versions, keys, lines, read, key_columns)';
    BEGIN
        search := (basis = known_basis) IS NOT TRUE;
        -- Announced rows are looked up before a search too, since they may be drafts.
        EXECUTE read_page INTO page USING page_size, left_out, first, announced, NOT partial;
        IF page.read IS NULL THEN
            IF NOT search AND unannounced <> '{}' THEN -- the page may have passed the rows of one that has ended
                search := NOT unannounced <@ weir.running_transactions();
            END IF;
            IF search THEN
                EXECUTE read_page INTO page USING page_size, left_out, first, NULL::text[], false;
            END IF;
        END IF;
    EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
        EXECUTE format('SELECT *, 0::bigint AS read, NULL::text[] AS key_columns FROM (%s) page', weir.page_sql(entry, 'careful'))
           INTO page USING page_size, left_out, first;
    END;
    wasted_pages := page.read - page.rows;
    key_columns := page.key_columns;

    IF retried = '{}' THEN
        waited := array_fill(since, ARRAY[page.rows]);
    ELSE
        waited := ARRAY(SELECT least(since, (SELECT h.since FROM weir.held_rows h WHERE h.subscription = entry.name AND h.line = l.line))
                          FROM unnest(page.lines) l (line));
    END IF;
    done := weir.move_page(entry, page, waited);
    reached := done.reached;
    ids := done.ids;
    lanes := done.lanes;
    skipped := done.skipped;
    repeated := done.repeated;
    emptied := reached = page.rows AND page.rows < page_size AND (page.read IS NOT NULL OR NOT partial);
    IF done.blocked <> '{}' THEN
        held := done.held;
        holding := true;
        soon := true;
        basis := NULL;
    END IF;
    IF retried <> '{}' AND emptied THEN
        DELETE FROM weir.held_rows h
         WHERE h.subscription = entry.name AND h.line IN (SELECT unnest(retried) EXCEPT SELECT unnest(done.blocked));
        more := FOUND AND left_out <> '{}';
        holding := EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name);
    ELSIF retried <> '{}' THEN -- these lines move again, and their further rows have waited as long
        UPDATE weir.held_rows h
           SET error = '', locked = true
         WHERE h.subscription = entry.name AND (h.error <> '' OR NOT h.locked)
           AND h.line IN (SELECT unnest(retried) INTERSECT SELECT unnest(page.lines[:reached]) EXCEPT SELECT unnest(done.blocked));
    END IF;
    undone := CASE WHEN emptied AND NOT holding THEN '{}' ELSE done.undone END;
END
$function$;

-- Says how many rows of an outbox table are pending, up to 100,000, and how many pages it takes to find the first one.
-- problem is the error that stops all moves, if any. All are NULL while the application's migration has locked the table.
--
-- If measure is NULL, it doesn't count where that would read many dead rows, and a move has just emptied the table.
CREATE OR REPLACE FUNCTION weir.outbox_table_state(subscription text, measure boolean, OUT pending bigint, OUT oldest timestamp with time zone, OUT pages bigint, OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
AS $function$
DECLARE
    entry weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    plan  json;
    dead  bigint := 0;
BEGIN
    IF entry.name IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    IF measure IS NULL AND entry.emptied_at > now() - interval '15 s' THEN
        dead := (SELECT coalesce(sum(pg_stat_get_dead_tuples(t)), 0) FROM unnest(weir.with_descendants(to_regclass(entry.relation))) t);
    END IF;
    -- The count comes first. Like any look, it lets the index forget the rows that no transaction can see any more.
    IF dead < 5000 THEN
        SELECT c.pending, c.oldest INTO pending, oldest FROM weir.count_pending(entry, 100000) c;
    END IF;
    PERFORM weir.plan_move(entry);
    IF measure THEN
        EXECUTE format(E'EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON) SELECT FROM %s WHERE (%s\n) ORDER BY %s\n LIMIT 1',
                       entry.relation, entry.settings ->> 'pending', entry.settings ->> 'order_by') INTO plan;
        pages := (plan #>> '{0,Plan,Shared Hit Blocks}')::bigint + (plan #>> '{0,Plan,Shared Read Blocks}')::bigint;
    END IF;
EXCEPTION
    WHEN lock_not_available THEN
        NULL;
    WHEN OTHERS THEN
        problem := SQLERRM;
END
$function$;

-- Returns the function weir.page_of_NAME, which runs the query of weir.page_sql: for the announced rows, or if those are
-- NULL, as a search. It also returns how many pages of the table a search has read, and the columns by which rows can be
-- announced. There are none if the table isn't published, if time can make a row pending, or if it finds a draft.
--
-- With inspect, it looks for drafts among the announced rows. It does so BEFORE it reads the page, so that one of the two
-- sees a draft that becomes pending meanwhile.
CREATE OR REPLACE FUNCTION weir.page_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    target  constant text := 'weir_rows, weir_tables, weir_places, weir_versions, weir_keys, weir_lines';
    id      constant regclass := to_regclass(entry.relation);
    columns constant text[] := (SELECT array_agg(k.name) FROM weir.primary_key_columns(id) k
                                 WHERE NOT entry.timed
                                   AND EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
                                                WHERE r.prrelid = id AND p.pubname = 'weir_inserts'));
    fetched text := format('pg_stat_get_xact_blocks_fetched(%L::regclass)', entry.relation);
    draft   constant text := weir.draft_sql(entry);
    drafts  text;
BEGIN
    IF draft IS NOT NULL AND columns IS NOT NULL THEN
        drafts := format($part$
    IF weir_inspect AND weir_announced <> '{}' THEN
        %s INTO weir_drafts;
    END IF;$part$, weir.page_sql(entry, 'drafts'));
    END IF;
    IF (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = id) THEN
        fetched := format('(SELECT sum(pg_stat_get_xact_blocks_fetched(t)) FROM unnest(weir.with_descendants(%L)) t)', entry.relation);
    END IF;
    name := 'page_of_' || entry.name;
    arguments := 'weir_size integer, weir_left_out text[], weir_first text[], weir_announced text[], weir_inspect boolean, OUT weir_rows integer,
        OUT weir_tables oid[], OUT weir_places tid[], OUT weir_versions xid[], OUT weir_keys text[], OUT weir_lines text[],
        OUT weir_read bigint, OUT weir_key_columns text[]';
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_drafts boolean := false;
BEGIN%5$s
    IF NOT weir_drafts THEN
        weir_key_columns := %1$L;
    END IF;
    IF weir_announced IS NOT NULL AND weir_key_columns IS NOT NULL THEN
        %2$s;
        RETURN;
    END IF;
    weir_read := %4$s;
    %3$s;
    weir_read := %4$s - weir_read;
END
$body$, columns, CASE WHEN columns IS NULL THEN 'NULL' ELSE weir.prepared_sql(weir.page_sql(entry, 'announced'), 4, target) END,
        weir.prepared_sql(weir.page_sql(entry, 'search'), 3, target), fetched, drafts);
END
$function$;

-- Returns the query for the next $1 pending rows of an outbox table, without those of the lines $2. Its result has an
-- array for each column. Rows that order_by can't tell apart come in the order of their inserts, which cmin knows until
-- somebody writes to the row. So those with the keys $3 come first.
--
-- way is search; careful, a search in which a key or order_key that fails is NULL; or announced, which reads only the rows
-- whose primary keys are in $4, one column after the other. With the way drafts, the query only says whether one of those
-- rows is a draft. With keys, it is a search that returns only the rows' primary keys.
-- The argument careful comes from a move of release 0.7.0 that has waited for the schema's upgrade.
--
-- The inner query sorts by order_by alone, so that an index serves it whatever the table's statistics say.
CREATE OR REPLACE FUNCTION weir.page_sql(entry weir.outbox_tables, way text DEFAULT NULL::text, careful boolean DEFAULT NULL::boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    key       text := format(E'(%s\n)::text', entry.key);
    order_key text := format(E'(%s\n)::text', entry.settings ->> 'order_key');
    pending   text := entry.settings ->> 'pending';
    order_by  text := entry.settings ->> 'order_by';
    line      text;
    columns   text;
    results   text := 'count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines';
BEGIN
    IF careful IS NOT NULL THEN -- its relay takes this for a busy table, and moves again
        RAISE EXCEPTION 'the schema was upgraded during this move' USING ERRCODE = 'lock_not_available';
    ELSIF way IN ('announced', 'drafts') THEN -- CASE and tableoid hide the search's index from the planner
        SELECT format(E'(%s) IN (SELECT %s FROM generate_series(0, cardinality($4) - 1, %s) weir_at) AND CASE WHEN (%s\n) THEN true END',
                      string_agg(quote_ident(k.name), ', '), string_agg(format('($4)[weir_at + %s]::%s', k.number, k.type), ', '),
                      count(*), CASE way WHEN 'drafts' THEN weir.draft_sql(entry) ELSE pending END)
          INTO pending
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        IF way = 'drafts' THEN
            RETURN format('SELECT count(*) > 0 FROM %s WHERE %s', entry.relation, pending);
        END IF;
        order_by := 'tableoid = 0, ' || order_by;
    ELSIF way = 'keys' THEN
        SELECT format(' ARRAY[%s] AS weir_columns,', string_agg(format('%I::text COLLATE "C"', k.name), ', '))
          INTO columns
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        results := 'array_agg(weir_columns)';
    ELSIF way = 'careful' THEN
        key := format('weir.text_or_null(%L, %s.*)', key, entry.relation);
        order_key := format('weir.text_or_null(%L, %s.*)', order_key, entry.relation);
    END IF;
    key := format('coalesce(%s, ctid::text) COLLATE "C"', key);
    line := format($$left(coalesce('order_key ' || %s COLLATE "C", 'row ' || %s), 300)$$, order_key, key);
    RETURN format($sql$
        SELECT %6$s
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               %4$s AS weir_key, %5$s AS weir_line,%7$s
                               rank() OVER (ORDER BY %3$s
                               ) AS weir_rank
                          FROM %1$s
                         WHERE (%2$s
                               ) AND (cardinality($2) = 0 OR %5$s NOT IN (SELECT unnest($2)))
                         ORDER BY %3$s
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page$sql$,
        entry.relation, pending, order_by, key, line, results, columns);
END
$function$;

-- Lists the primary keys of the next pending rows of an outbox table that are in no held line, in the order of their
-- moves. The results are for the arguments announced and known_basis of weir.move_next.
CREATE OR REPLACE FUNCTION weir.pending_keys(subscription text, most integer, OUT keys text[], OUT basis text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
AS $function$
DECLARE
    entry constant weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    held  constant text[] := ARRAY(SELECT h.line FROM weir.held_rows h WHERE h.subscription = entry.name ORDER BY h.line);
BEGIN
    basis := weir.move_basis(entry, held);
    IF entry.name IS NOT NULL THEN
        PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
        EXECUTE weir.page_sql(entry, 'keys') INTO keys USING most, held, entry.undone;
        keys := ARRAY(SELECT unnest(keys));
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.pending_keys(text,integer) FROM PUBLIC;
-- +goose StatementEnd

-- Whoever moves rows can call the new functions, and the stored entries get theirs anew.
-- +goose StatementBegin
DO $$
DECLARE
    caller regrole;
BEGIN
    FOR caller IN
        SELECT a.grantee FROM pg_proc p, aclexplode(p.proacl) a
         WHERE p.oid = 'weir.move_next'::regproc AND a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.find_draft, weir.pending_keys TO %s', caller);
    END LOOP;
    PERFORM weir.create_move_functions();
END
$$;
-- +goose StatementEnd
