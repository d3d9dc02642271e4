-- The second of a payload's usage, or NULL if it isn't plain. A payload may contain anything, so no text is cast before it
-- has matched.
CREATE OR REPLACE FUNCTION weir.used_at(payload jsonb)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE PARALLEL SAFE
AS $function$
SELECT CASE WHEN jsonb_typeof(payload -> 'timestamp') = 'number' AND payload ->> 'timestamp' COLLATE "C" ~ '^[0-9]{1,11}$'
            THEN to_timestamp((payload ->> 'timestamp')::bigint)
            WHEN payload ->> 'timestamp' COLLATE "C"
               ~ ('^(?:20[0-9][0-9]-(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                  || '|20(?:[02468][048]|[13579][26])-02-29)T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]+)?'
                  || '(?:Z|[-+](?:0[0-9]|1[0-5]):[0-5][0-9])$')
            THEN (left(payload ->> 'timestamp', 19) || ltrim(substr(payload ->> 'timestamp', 20), '.0123456789'))::timestamptz END
$function$;
