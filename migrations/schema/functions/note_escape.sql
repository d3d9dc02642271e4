-- The trigger on an application's table that fills weir.escaped_rows. Its arguments are the view and the mark's column.
-- It changes no row and refuses none.
CREATE OR REPLACE FUNCTION weir.note_escape()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
 SET extra_float_digits TO '1'
AS $function$
DECLARE
    own     xid8 := pg_current_xact_id();
    counted pg_snapshot := weir.counted(TG_ARGV[0]);
    reused  boolean := pg_visible_in_snapshot(own, counted); -- the server's transaction ids went backwards
    marked  xid8;
    earlier xid8;
    staged  boolean;
    shows   text; -- digests of the columns that the view reads
    showed  text;
    kind    text;
    noted   bigint;
    last    text[];
BEGIN
    IF TG_NARGS <> 2 THEN
        RAISE EXCEPTION 'weir.note_escape() belongs to the triggers of weir.guard alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF counted IS NULL OR current_setting('weir.moving', true) = 'on' THEN
        RETURN NULL;
    ELSIF (TG_LEVEL = 'ROW' OR TG_OP = 'TRUNCATE') AND NOT EXISTS (
           SELECT FROM weir.views v WHERE v.view = TG_ARGV[0] AND (TG_RELID = ANY (v.tables) OR pg_partition_root(TG_RELID) = ANY (v.tables))) THEN
        RETURN NULL; -- not, or no longer, a table of the view
    ELSIF TG_LEVEL = 'STATEMENT' AND TG_OP <> 'TRUNCATE' THEN
        IF reused OR TG_OP = 'UPDATE' AND pg_partition_root(TG_RELID) IS NOT NULL THEN
            PERFORM set_config('weir.every_row', 'on', true); -- has the trigger for INSERT fire for rows with the right mark too
        END IF;
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' THEN
        BEGIN
            EXECUTE format('INSERT INTO weir.escaped_rows (view, what, relation, mark, data)
                            SELECT $1, ''deleted'', $2, %1$I, weir.row_json(t.*) FROM %2$s t
                             WHERE (%3$s OR %1$I > ''0'' AND %1$I = ANY ($3)) AND (tableoid = $2 OR tableoid <> ALL ($4))',
                           TG_ARGV[1], TG_RELID::regclass, weir.uncounted(TG_ARGV[1]::name, counted))
              USING TG_ARGV[0], TG_RELID, ARRAY(SELECT DISTINCT xact FROM weir.staged_rows WHERE 'subscription_' || subscription = TG_ARGV[0]),
                    ARRAY(SELECT relation::oid FROM weir.guards(TG_ARGV[0]) WHERE job = 'emptied');
        EXCEPTION WHEN insufficient_privilege THEN
            RAISE WARNING 'weir may not read %, so rows that it hasn''t counted are lost', TG_RELID::regclass;
        END;
        RETURN NULL;
    END IF;

    IF TG_ARGV[1] = 'weir_xact' THEN
        marked := coalesce(NEW.weir_xact, OLD.weir_xact);
        earlier := OLD.weir_xact;
    ELSE
        EXECUTE format('SELECT coalesce(($1).%1$I, ($2).%1$I), ($2).%1$I', TG_ARGV[1]) INTO marked, earlier USING NEW, OLD;
        staged := EXISTS (SELECT FROM weir.staged_rows WHERE xact = marked AND subscription = substr(TG_ARGV[0], 14));
    END IF;
    IF marked > '1' AND (TG_OP = 'UPDATE' OR current_setting('weir.every_row', true) = 'on') THEN
        EXECUTE (SELECT format('SELECT md5(ROW(%s)::text), md5(ROW(%s)::text)', string_agg(format('($1).%I', attname), ', ' ORDER BY attname),
                               string_agg(format('($2).%I', attname), ', ' ORDER BY attname))
                   FROM weir.views v
                   JOIN pg_attribute ON attrelid = TG_RELID AND attname = ANY (v.columns) AND attname <> v.mark
                  WHERE v.view = TG_ARGV[0])
           INTO shows, showed USING NEW, OLD;
    END IF;
    -- An UPDATE that moves a row to another partition fires a DELETE and then an INSERT.
    last := nullif(current_setting('weir.deleted_' || TG_ARGV[0], true), '');
    IF TG_OP = 'DELETE' THEN
        IF marked > '1' AND (staged OR NOT pg_visible_in_snapshot(marked, counted)) THEN
            INSERT INTO weir.escaped_rows (view, what, relation, mark, data)
            VALUES (TG_ARGV[0], 'deleted', TG_RELID, marked, weir.row_json(OLD)) RETURNING id INTO noted;
        END IF;
        PERFORM set_config('weir.deleted_' || TG_ARGV[0], ARRAY[marked::text, noted::text, TG_RELID::text, showed]::text, true);
        RETURN NULL;
    ELSIF TG_OP = 'INSERT' AND last[1] = marked::text AND last[3] <> TG_RELID::text THEN
        DELETE FROM weir.escaped_rows WHERE view = TG_ARGV[0] AND id = last[2]::bigint AND noted_by = own;
        PERFORM set_config('weir.deleted_' || TG_ARGV[0], '', true);
        kind := CASE WHEN shows <> last[4] AND marked <> own AND staged IS NOT TRUE THEN 'changed' END;
    ELSIF marked = own THEN
        kind := CASE WHEN reused AND earlier IS DISTINCT FROM own THEN 'copied' END;
    ELSIF TG_OP = 'INSERT' THEN
        kind := CASE WHEN marked <> '1' THEN 'copied' END;
    ELSE
        kind := CASE WHEN shows <> showed AND staged IS NOT TRUE THEN 'changed' END;
    END IF;
    IF kind IS NOT NULL THEN
        INSERT INTO weir.escaped_rows (view, what, relation, mark, data, was)
        VALUES (TG_ARGV[0], kind, TG_RELID, marked, weir.row_json(NEW), CASE TG_OP WHEN 'UPDATE' THEN weir.row_json(OLD) END);
    END IF;
    RETURN NULL;
END
$function$;
