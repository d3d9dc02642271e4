-- Returns the pieces of a mapping that a trigger would read otherwise than a SELECT does, rewritten so that both agree.
-- That concerns citext, and virtual generated columns: a trigger sees NULL there, so total becomes (input + output).
-- Where they can't agree, the error has the code WR001.
CREATE OR REPLACE FUNCTION weir.resolve_mapping(mapping jsonb)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    target   regclass := mapping ->> 'table';
    alias    text := quote_ident((parse_ident(mapping ->> 'table'))[2]);
    -- With a second relation, Postgres prints each column with its table.
    template text := E'SELECT (%s\n) AS weir_piece FROM %s %s, (SELECT) weir_other';
    pattern  text := '^\s*SELECT\s(.*) AS weir_piece\s';
    piece    record;
    virtual  record;
    query    text;
    changed  text; -- the query, if it has to change
    resolved jsonb;
BEGIN
    FOR piece IN SELECT * FROM weir.mapping_pieces(mapping) LOOP
        query := format(template, piece.sql, target, alias);
        changed := weir.resolve_citext(query);

        FOR virtual IN
            SELECT '(?<![\w".])' || regexp_replace(format('%s.%I', alias, attname), '\W', '\\\&', 'g') || '(?![\w"$])' AS reference,
                   format('(%s)::%s', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod)) AS expression
              FROM pg_attribute JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
             WHERE attrelid = target AND attgenerated = 'v'
        LOOP
            query := coalesce(changed, (weir.parse_query(query, 'pg_catalog, pg_temp')).spelt_out);
            IF strpos(query, alias || '.*') > 0 THEN
                RAISE EXCEPTION '% reads the whole row, in which a trigger doesn''t see virtual generated columns: name '
                                'the columns', piece.setting USING ERRCODE = 'WR001';
            END IF;
            CONTINUE WHEN query !~ virtual.reference;
            SELECT substring(spelt_out FROM pattern) INTO virtual.expression
              FROM weir.parse_query(format(template, virtual.expression, target, alias), 'pg_catalog, pg_temp');
            changed := array_to_string(regexp_split_to_array(query, virtual.reference), '(' || virtual.expression || ')');
        END LOOP;

        IF changed IS NOT NULL THEN
            resolved[piece.setting] := to_jsonb(substring(changed FROM pattern));
        END IF;
    END LOOP;

    IF mapping ->> 'kind' = 'unique' AND mapping ->> 'key' !~* '\m(lower|upper)\M'
       AND EXISTS (SELECT FROM pg_attribute
                    WHERE attrelid = target AND weir.is_citext(atttypid) AND weir.mentions(mapping ->> 'key', attname)) THEN
        RAISE EXCEPTION 'the setting key has the type citext, so values that differ only in case would count separately: '
                        'write it as lower(column)' USING ERRCODE = 'WR001';
    END IF;
    RETURN resolved;
END
$function$;
