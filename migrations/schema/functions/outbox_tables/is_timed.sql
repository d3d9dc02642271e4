-- Reports whether a condition on a table's rows may change its value without a write to the row. An index can have only
-- conditions that don't, so this tries one on an empty copy of the table, and takes both back.
CREATE OR REPLACE FUNCTION weir.is_timed(relation regclass, condition text)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
BEGIN
    EXECUTE format('CREATE TABLE weir.condition_probe (LIKE %s)', relation);
    EXECUTE format(E'CREATE INDEX ON weir.condition_probe ((1)) WHERE (%s\n)', condition);
    RAISE SQLSTATE 'WR002';
EXCEPTION
    WHEN SQLSTATE 'WR002' THEN
        -- Postgres replaces 'now' and the like by a time when it parses them, which a move does anew.
        RETURN condition ~* $$'\s*(now|today|tomorrow|yesterday)$$;
    WHEN syntax_error_or_access_rule_violation OR feature_not_supported THEN
        RETURN true;
END
$function$;
