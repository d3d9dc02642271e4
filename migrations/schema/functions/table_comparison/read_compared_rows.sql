-- Copies the rows that meet a condition into weir.compared_rows, and counts them. If the mapping's SQL fails for some,
-- it finds those by halving. places is NULL at first, and then has the rows of one half.
CREATE OR REPLACE FUNCTION weir.read_compared_rows(m weir.followed_meters, c weir.comparisons, condition text, places tid[], OUT copied bigint, OUT failed bigint)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    query text := weir.comparison_sql(m, condition || CASE WHEN places IS NULL THEN '' ELSE ' AND ctid = ANY ($3)' END);
    rows  weir.compared_rows[];
    half  int;
BEGIN
    copied := 0;
    failed := 0;
    BEGIN -- This block only reads, so it takes no subtransaction's id.
        EXECUTE query INTO rows USING c.pass, c.read_from, places;
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
            RAISE;
        END IF;
        failed := 1;
    END;
    IF failed = 0 THEN
        INSERT INTO weir.compared_rows SELECT * FROM unnest(rows);
        copied := coalesce(cardinality(rows), 0);
        RETURN;
    END IF;

    IF places IS NULL THEN
        EXECUTE format('SELECT array_agg(DISTINCT ctid) FROM %s WHERE %s', m.mapping ->> 'table', condition) INTO places;
    END IF;
    half := cardinality(places) / 2;
    IF half > 0 THEN
        SELECT a.copied + b.copied, a.failed + b.failed INTO copied, failed
          FROM weir.read_compared_rows(m, c, condition, places[:half]) a,
               weir.read_compared_rows(m, c, condition, places[half + 1:]) b;
    END IF;
END
$function$;
