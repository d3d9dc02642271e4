-- Is weir.record_statement for rows in JSON, and one meter. It sets aside the rows for which the mapping fails, and finds
-- them by halving.
CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.followed_meters := m; -- also reads the tenant that a row had when it was set aside
    half   int := cardinality(coalesce(news, olds)) / 2;
    query  text;
    before weir.reading[];
    after  weir.reading[];
    single boolean := half = 0; -- the cause may be in the only row
    waited weir.waiting_usage;
    cause  text := 'unreadable';
    error  text;
    detail jsonb := '{}';
    theirs text := current_setting('lock_timeout');
BEGIN
    known.resolved['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', weir.mapping_sql(m) ->> 'tenant'));
    BEGIN
        PERFORM weir.begin_lookup(m.source, m.mapping ->> 'kind') WHERE weir.has_lookup(concat(m.mapping - 'table'));
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s %s', attname, format_type(atttypid, atttypmod),
                                        'COLLATE ' || nullif(attcollation, 0)::regcollation), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
        PERFORM set_config('lock_timeout', theirs, true);
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        error := CASE WHEN SQLSTATE ~ '^42' THEN SQLERRM ELSE 'SQLSTATE ' || SQLSTATE END; -- others may quote the row
        IF SQLSTATE = '22W01' THEN -- of weir.missing_price
            error := NULL;
            detail := '{"cause": "no_price"}';
        END IF;
        cause := CASE SQLSTATE WHEN '55P03' THEN 'locked' ELSE cause END;
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
            half := 0;
            single := false;
        END IF;
    END;
    IF query IS NULL AND half = 0 THEN
        olds := weir.rows_to_keep(m, relation, olds);
        news := weir.rows_to_keep(m, relation, news);
    END IF;
    -- A change of a row that waits may correct it. SERIALIZABLE writers leave that to weir.catch_up: they would conflict.
    IF query IS NULL AND single AND olds IS NOT NULL AND news IS NOT NULL
       AND (moment < now() OR current_setting('transaction_isolation') <> 'serializable') THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE (source, meter, reason, data) = (m.source, m.meter, 'unreadable', olds[1])
                      LIMIT 1 FOR UPDATE SKIP LOCKED)
        RETURNING * INTO waited;
    END IF;
    IF waited.id IS NOT NULL THEN
        PERFORM weir.record_rows(m, relation, CASE WHEN waited.was IS NOT NULL THEN ARRAY[waited.was] END, news, moment,
                                 coalesce(waited.usage ->> 'reason', handling));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_statement(m.source, before, after, moment, handling, NULL, NULL);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, handling),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, handling);
    ELSIF ((handling = 'moving' AND pg_trigger_depth() = 0 OR news IS NULL AND single)
           AND cause = 'unreadable' AND m.mapping ->> 'kind' <> 'span') IS NOT TRUE THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, cause, jsonb_build_object('reason', nullif(handling, 'usual'), 'error', error) || detail, o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;
