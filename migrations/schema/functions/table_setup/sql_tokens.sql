-- Splits SQL into quoted texts, quoted names, words and single characters. A comment becomes a space.
CREATE OR REPLACE FUNCTION weir.sql_tokens(sql text)
 RETURNS text[]
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    tokens   text[] := '{}';
    token    text;
    comments int := 0; -- how many are open, since they nest
BEGIN
    WHILE sql <> '' LOOP
        IF comments > 0 OR starts_with(sql, '/*') THEN
            token := substring(sql FROM '^(/\*|\*/|.)');
            comments := comments + (token = '/*')::int - (token = '*/')::int;
            IF comments = 0 THEN
                tokens := tokens || text ' ';
            END IF;
        ELSIF starts_with(sql, '--') THEN
            token := substring(sql FROM '^[^\r\n]*');
        ELSE
            token := substring(sql FROM $re$^([eE]'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|[$]\w*[$]|[\w.][\w.$]*|.)$re$);
            IF token ~ '^[$]\w*[$]' THEN -- a text up to the same tag
                token := token || split_part(sql, token, 2) || token;
            END IF;
            tokens := tokens || token;
        END IF;
        sql := substr(sql, length(token) + 1);
    END LOOP;
    RETURN tokens;
END
$function$;
