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
