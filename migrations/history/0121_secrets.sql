CREATE TABLE IF NOT EXISTS weir.sessions (
    digest  bytea NOT NULL,
    ends_at timestamptz NOT NULL,
    CONSTRAINT sessions_pkey PRIMARY KEY (digest)
);

DO $$
DECLARE
    hook      record;
    uncertain bigint[];
BEGIN
    FOR hook IN
        WITH lanes (name, lane) AS (
            SELECT d.key, jsonb_array_elements(d.value) FROM weir.home h, jsonb_each(h.destinations) d
             UNION ALL
            SELECT l.key, l.value FROM weir.relays r, jsonb_each(r.lanes) l
        ), urls (name, url) AS (
            SELECT name, lane #>> '{place,url}'
              FROM lanes
             WHERE lane ->> 'type' = 'webhook' OR NOT lane ? 'type' AND (lane -> 'place') - 'url' = '{}'
             UNION
            SELECT m[1], m[2] -- the destinations of earlier moves
              FROM weir.acts a, regexp_match(a.selection, '^lane (\S+) to type webhook, url (\S+?)(?:, mode \S+)?$') m
             WHERE a.action = 'move'
        )
        SELECT name, url, path,
               split_part(url, '/', 1) || '/...' || left(encode(sha256(convert_to(path, 'UTF8')), 'hex'), 8) AS shown
          FROM urls, substring(url FROM '^[^/]*[^/:](/\S+)$') path
         WHERE path NOT LIKE '/...%'
         ORDER BY length(url) DESC -- one may be the beginning of another
    LOOP
        UPDATE weir.home h
           SET written_at = CASE WHEN h.copied THEN '-infinity' ELSE now() END,
               destinations = jsonb_set(h.destinations, ARRAY[hook.name],
                   replace((h.destinations -> hook.name)::text, '"' || hook.url || '"', '"' || hook.shown || '"')::jsonb)
         WHERE h.destinations ? hook.name;
        UPDATE weir.relays r
           SET lanes = jsonb_set(r.lanes, ARRAY[hook.name], replace((r.lanes -> hook.name)::text, hook.url, hook.shown)::jsonb)
         WHERE r.lanes ? hook.name;
        UPDATE weir.acts SET selection = replace(selection, hook.url, hook.shown)
         WHERE action = 'move' AND strpos(selection, hook.url) > 0;
        UPDATE weir.events SET text = replace(text, hook.url, hook.shown) WHERE strpos(text, hook.url) > 0;
        DELETE FROM weir.reports WHERE strpos(report::jsonb::text, hook.path) > 0; -- relays write them anew

        -- A receiver's refusal may quote the path. A short one is no secret, and may be a part of other words.
        CONTINUE WHEN length(hook.path) < 12;
        UPDATE weir.events SET text = replace(text, hook.path, '/...') WHERE strpos(text, hook.path) > 0;
        UPDATE weir.attempts SET detail = replace(detail, hook.path, '/...')
         WHERE exporter = hook.name AND strpos(detail, hook.path) > 0;
        -- No transition leads from uncertain to uncertain, so such an item is pending in between.
        WITH scrubbed AS (
            UPDATE weir.deliveries
               SET last_error = replace(last_error, hook.path, '/...'),
                   from_state = state,
                   state = CASE state WHEN 'uncertain' THEN 'pending' ELSE state END
             WHERE exporter = hook.name AND strpos(last_error, hook.path) > 0 AND state NOT IN ('accepted', 'confirmed')
            RETURNING id, from_state
        )
        SELECT array_agg(id) INTO uncertain FROM scrubbed WHERE from_state = 'uncertain';
        UPDATE weir.deliveries SET from_state = state, state = 'uncertain' WHERE id = ANY (uncertain);
    END LOOP;

    -- What remains are the addresses of relays that stood aside, and are gone.
    UPDATE weir.events
       SET text = regexp_replace(text, '((?:its url is|here it is) [^/\s]*[^/\s:])/(?!\.\.\.)\S*[^\s,;)]', '\1/...', 'g')
     WHERE strpos(text, 'its url is ') > 0;
END
$$;
