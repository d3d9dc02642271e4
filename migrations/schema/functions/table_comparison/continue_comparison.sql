-- Reads about size more pages of a followed table, the newest first, and reports whether any are left.
--
-- EACH CALL NEEDS A SHORT TRANSACTION OF ITS OWN: once an ALTER TABLE waits for a reader, all writers wait too.
--
-- The application's lookups may need a hash join or a GIN index, which a relay's connection doesn't allow by itself.
CREATE OR REPLACE FUNCTION weir.continue_comparison(pass_id uuid, size integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET enable_seqscan TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_bitmapscan TO 'on'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '4'
 SET cpu_index_tuple_cost TO '0.005'
 SET max_parallel_workers_per_gather TO '0'
 SET jit TO 'off'
AS $function$
DECLARE
    rows_in_page constant int := 50;
    most_rows    constant int := 50000;
    c            weir.comparisons;
    m            weir.followed_meters;
    target       regclass;
    time_column  text;
    first_time   timestamptz;
    first_page   bigint;
    crowded      boolean;
    condition    text;
    portion      record;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    SELECT * INTO m FROM weir.followed_meters f WHERE (source, meter) = (c.source, c.meter) AND weir.settings_digest(f) = c.settings;
    IF NOT FOUND THEN
        RETURN false; -- weir.finish_comparison voids the pass
    END IF;
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    target := m.mapping ->> 'table';
    IF NOT has_table_privilege(target, 'SELECT') THEN
        RAISE EXCEPTION 'the owner of the schema weir may not read the table: GRANT SELECT ON % TO %', target, quote_ident(current_user);
    END IF;
    IF row_security_active(target) THEN
        RAISE EXCEPTION 'row-level security hides rows from the owner of the schema weir: ALTER ROLE % BYPASSRLS', quote_ident(current_user);
    END IF;
    time_column := weir.indexed_time(m);

    IF c.basis IS NULL THEN -- the first portion
        c.basis := weir.comparison_basis(m);
        c.resumed := (c.next_time IS NULL AND c.next_page > 0 AND c.failure IS NULL AND c.result -> 'over_budget' = 'true') IS TRUE;
        SELECT sum(n), least(max(n), CASE WHEN c.resumed THEN c.next_page END) INTO c.pages, c.next_page FROM weir.page_counts(target) n;
        c.pages := c.pages + (SELECT sum(n) FROM weir.page_counts('weir.usage') n);
        c.next_time := CASE WHEN NOT c.resumed THEN timestamptz 'infinity' END;
    END IF;

    IF c.next_time IS NOT NULL AND time_column IS NOT NULL THEN
        EXECUTE format('SELECT %1$s FROM %2$s WHERE %1$s >= $1 AND %1$s < $2 ORDER BY 1 DESC OFFSET $3 LIMIT 1', time_column, target)
           INTO first_time USING c.read_from, c.next_time, size * rows_in_page;
        EXECUTE format('SELECT true FROM %2$s WHERE %1$s = $1 OFFSET $2 LIMIT 1', time_column, target)
           INTO crowded USING first_time, most_rows;
    END IF;
    IF c.next_time IS NOT NULL AND (time_column IS NULL OR crowded) THEN -- times can't divide the table, so pages do
        DELETE FROM weir.compared_rows WHERE pass = c.pass AND c.rows_read > 0;
        c.rows_read := 0;
        c.rows_failed := 0;
        c.next_time := NULL;
    END IF;

    IF c.next_time IS NOT NULL THEN
        first_time := coalesce(first_time, c.read_from);
        condition := format('%1$s >= %2$L::timestamptz AND %1$s < %3$L::timestamptz', time_column, first_time, c.next_time);
        c.next_time := first_time;
        IF first_time = c.read_from THEN
            c.next_page := 0;
        END IF;
    ELSE -- A portion has the same pages of each partition that is long enough.
        SELECT greatest(0, c.next_page - greatest(1, size / greatest(1, count(*)))) INTO first_page
          FROM weir.page_counts(target) n WHERE n > greatest(0, c.next_page - size);
        condition := format($$ctid >= '(%s,0)' AND ctid < '(%s,0)'$$, first_page, c.next_page);
        c.next_page := first_page;
    END IF;
    portion := weir.read_compared_rows(m, c, condition, NULL);

    UPDATE weir.comparisons
       SET busy_until = clock_timestamp() + interval '2 min',
           basis = c.basis,
           resumed = c.resumed,
           pages = c.pages,
           next_page = c.next_page,
           next_time = c.next_time,
           rows_read = c.rows_read + portion.copied,
           rows_failed = c.rows_failed + portion.failed
     WHERE pass = pass_id;
    RETURN c.next_page > 0;
END
$function$;
