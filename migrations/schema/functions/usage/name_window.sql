-- Puts the database's name into a new window, and names the database if this is its first.
--
-- A failover may lose the transaction that has named it, after its items were sent. So the name follows from the first
-- transaction with usage, in whichever source: the same rows give the same name again.
CREATE OR REPLACE FUNCTION weir.name_window()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    attached record;
    first    xid8;
    seed     text;
    its      record;
BEGIN
    IF TG_OP = 'UPDATE' THEN
        UPDATE weir.windows SET origin = ''
         WHERE (source, tenant_key, meter, from_at, dimensions) = (NEW.source, NEW.tenant_key, NEW.meter, NEW.from_at, NEW.dimensions);
        RETURN NULL;
    END IF;
    NEW.origin := (SELECT database_name FROM weir.cursors WHERE source = 'usage');
    IF NEW.origin IS NOT NULL THEN
        RETURN NEW;
    END IF;
    first := (SELECT xact FROM weir.usage ORDER BY xact LIMIT 1);
    seed := (SELECT min(extract(epoch FROM inserted_at) || '/' || tenant_key) FROM weir.usage WHERE xact = first);
    FOR attached IN SELECT source, since FROM weir.cursors WHERE since IS NOT NULL LOOP
        BEGIN
            EXECUTE format('SELECT xact, min(concat_ws(''/'', extract(epoch FROM at), tenant_key, meter, value, xact) COLLATE "C") AS seed FROM weir.%1$I
                             WHERE xact = (SELECT xact FROM weir.%1$I WHERE xact >= pg_snapshot_xmin($1) AND NOT pg_visible_in_snapshot(xact, $1) ORDER BY xact LIMIT 1)
                             GROUP BY xact', 'source_' || attached.source) INTO its USING attached.since;
            IF its.xact < first OR first IS NULL THEN
                first := its.xact;
                seed := its.seed || '/' || (SELECT oid FROM pg_database WHERE datname = current_database());
            END IF;
        EXCEPTION WHEN OTHERS THEN -- a broken view must not stop the other sources
        END;
    END LOOP;
    -- Without rows, the window comes from another database, or from strays whose rows are gone.
    IF seed IS NULL AND (NEW.brought IS NOT NULL OR EXISTS (SELECT FROM weir.cursors WHERE rows > 0)) THEN
        seed := concat_ws('/', current_setting('weir.label', true), NEW.source, NEW.tenant_key, (SELECT oid FROM pg_database WHERE datname = current_database()));
    END IF;
    IF seed IS NOT NULL THEN
        NEW.origin := CASE WHEN NEW.since IS NULL AND NEW.brought IS NULL THEN '' ELSE left(encode(sha256(convert_to(seed, 'UTF8')), 'hex'), 16) END;
        UPDATE weir.cursors SET database_name = NEW.origin, checked_as = nullif(current_setting('weir.label', true), '') WHERE source = 'usage';
    END IF;
    RETURN NEW;
END
$function$;
