-- Bills a running row at the level that weir.compare_spans has offered, from when that was seen. The piece that ran then
-- is divided. If the row has changed, ended or gone since, the new level holds only as long as that piece did.
CREATE OR REPLACE FUNCTION weir.resize_span(w weir.waiting_usage)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
AS $function$
DECLARE
    since     timestamptz := w.usage ->> 'at';
    level     numeric := w.usage ->> 'level';
    old_key   text := w.usage ->> 'piece'; -- NULL if the level was 0
    new_key   text := w.usage ->> 'key';
    span      weir.spans;
    old_piece jsonb;
    ends      timestamptz;
BEGIN
    SELECT * INTO span FROM weir.spans WHERE (meter, key) = (w.meter, w.usage ->> 'row') FOR UPDATE;
    SELECT piece INTO old_piece FROM jsonb_array_elements(span.pieces) piece WHERE piece ->> 'key' = old_key;
    IF old_piece IS NOT NULL THEN
        ends := old_piece ->> 'until';
    ELSIF old_key IS NOT NULL THEN -- the row is gone, refunded or started again
        SELECT min(at) INTO ends FROM weir.usage WHERE (meter, key, value) = (w.meter, old_key, 0);
        span := NULL;
    ELSIF span.seen ->> 'value' IS NOT NULL AND (span.seen ->> 'at')::timestamptz <= since THEN
        SELECT least((span.seen ->> 'until')::timestamptz, min((piece ->> 'at')::timestamptz)) INTO ends
          FROM jsonb_array_elements(span.pieces) piece WHERE (piece ->> 'until')::timestamptz > since;
    END IF;
    IF (ends > since) IS NOT TRUE THEN
        RETURN;
    END IF;

    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT w.usage ->> 'tenant_key', w.meter, value, at, w.usage -> 'dimensions', key
      FROM (VALUES (old_key, 0, since), (new_key, nullif(level, 0), since), (new_key, 0, ends)) steps (key, value, at)
     WHERE key IS NOT NULL AND value IS NOT NULL AND at < '2200-01-01Z';

    SELECT jsonb_agg(piece ORDER BY (piece ->> 'at')::timestamptz, (piece ->> 'until')::timestamptz) INTO span.pieces
      FROM (SELECT CASE piece WHEN old_piece THEN piece || jsonb_build_object('until', since) ELSE piece END
              FROM jsonb_array_elements(span.pieces) piece
             UNION ALL
            SELECT span.seen || jsonb_build_object('key', new_key, 'value', level, 'at', since, 'until', ends,
                                                   'tenant_key', w.usage -> 'tenant_key', 'dimensions', w.usage -> 'dimensions')) p (piece);
    IF ends = (span.seen ->> 'until')::timestamptz THEN
        span.seen := span.seen || jsonb_build_object('value', level);
    END IF;
    UPDATE weir.spans SET pieces = span.pieces, seen = span.seen, seen_at = seen_at + interval '1 us' -- a pass notices the change
     WHERE (meter, key) = (span.meter, span.key);
END
$function$;
