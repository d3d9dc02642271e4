-- Fails, and says what to grant, unless a role can run the triggers of a followed table.
CREATE OR REPLACE FUNCTION weir.check_trigger_owner(name text, relation regclass, owner regrole)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    grants text := (SELECT string_agg(statement, ' ') FROM weir.missing_grants(name, owner) statement);
    m      weir.followed_meters;
BEGIN
    IF NOT pg_has_role(owner, 'USAGE') THEN
        RAISE EXCEPTION 'the triggers run as %, the owner of the schema weir. Nothing was changed. Apply the settings as '
                        'that role or a member of it, or run: ALTER SCHEMA weir OWNER TO %;', owner, quote_ident(current_user);
    ELSIF grants IS NOT NULL THEN
        RAISE EXCEPTION 'the triggers run as %, the owner of the schema weir, who lacks privileges. Nothing was changed. '
                        'Run this, and try again: %', owner, grants;
    END IF;

    -- Only a trial shows what the application's functions read. Unlike SET ROLE, they can't undo SECURITY DEFINER.
    FOR m IN SELECT * FROM weir.followed_meters WHERE source = name AND weir.has_lookup(concat(mapping - 'table')) LOOP
        BEGIN
            EXECUTE format('CREATE FUNCTION weir.try_mapping(%s[]) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
                            SET search_path = pg_catalog, pg_temp SET row_security = off AS %L', relation,
                           format('BEGIN EXECUTE %L USING $1; END', weir.readings_sql(ARRAY[m], 'unnest($1)')));
            EXECUTE format('ALTER FUNCTION weir.try_mapping OWNER TO %s', owner);
            EXECUTE format('SELECT weir.try_mapping(array_append(ARRAY(SELECT weir_row FROM %s weir_row LIMIT 3), NULL))', relation);
            DROP FUNCTION weir.try_mapping;
        EXCEPTION
            WHEN insufficient_privilege THEN
                RAISE EXCEPTION 'the triggers run as %, the owner of the schema weir, who gets this error: %. Nothing was '
                                'changed. GRANT that privilege to %, and try again', owner, SQLERRM, owner;
            WHEN OTHERS OR assert_failure THEN -- the trigger sets such a row aside
        END;
    END LOOP;
END
$function$;
