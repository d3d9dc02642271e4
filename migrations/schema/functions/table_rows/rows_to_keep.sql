-- Prepares rows in JSON to wait. Each gets its tenant as weir_known, since a lookup may find none later, and its
-- documents lose the texts that the mapping doesn't name. A renamed column counts under the name that the mapping has.
CREATE OR REPLACE FUNCTION weir.rows_to_keep(m weir.followed_meters, relation regclass, rows jsonb[])
 RETURNS jsonb[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET lock_timeout TO '10ms'
AS $function$
DECLARE
    sql     text := (SELECT string_agg(p.sql, ' ') FROM weir.mapping_pieces(weir.mapping_sql(m)) p);
    names   jsonb;
    list    text;
    tenants text[];
BEGIN
    IF rows IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT jsonb_object_agg(attname, key),
           string_agg(format('(j ->> %L)::%s AS %I', attname, format_type(atttypid, atttypmod), key), ', ')
      INTO names, list
      FROM jsonb_each(m.columns), LATERAL (
           SELECT * FROM pg_attribute
            WHERE attrelid = relation AND NOT attisdropped
              AND (attname = key OR attrelid = m.relation AND to_jsonb(attnum) = value)
            ORDER BY attname <> key LIMIT 1) a;
    BEGIN
        EXECUTE format(E'SELECT ARRAY(SELECT (%s\n)::text FROM (SELECT %s FROM unnest($1) j) %I)', weir.mapping_sql(m) ->> 'tenant',
                       list, (parse_ident(m.mapping ->> 'table'))[2]) INTO tenants USING rows;
    EXCEPTION WHEN lock_not_available THEN
        rows[1] := rows[1] || '{"weir_locked": true}';
    WHEN OTHERS OR assert_failure THEN -- the tenants stay unknown
    END;
    RETURN nullif(ARRAY(
        SELECT CASE WHEN j ? 'weir_known' THEN j
                    ELSE j || coalesce((SELECT jsonb_object_agg(key, weir.named_texts(value, names ->> key, sql, 8))
                                          FROM jsonb_each(j) WHERE jsonb_typeof(value) IN ('object', 'array')), '{}')
               END || jsonb_build_object('weir_known', coalesce(j ->> 'weir_known', tenant))
          FROM unnest(rows, tenants) r (j, tenant)), '{}');
END
$function$;
