-- +goose Up

-- +goose StatementBegin
-- Takes the argument message_lanes from the functions that move rows. Each function keeps its owner and its privileges.
DO $$
DECLARE
    f record;
BEGIN
    FOR f IN
        SELECT proname AS name, proowner::regrole AS owner, pg_get_functiondef(oid) AS source,
               ARRAY(SELECT grantee::regrole FROM aclexplode(proacl) WHERE grantee NOT IN (0, proowner)) AS callers
          FROM pg_proc
         WHERE pronamespace = 'weir'::regnamespace
           AND proname IN ('begin_move', 'move_usual', 'move_searched', 'move_announced', 'move_listed')
    LOOP
        f.source := replace(f.source, 'history text, message_lanes text[], ', 'history text, ');
        f.source := replace(f.source, '(subscription, history, message_lanes, ', '(subscription, history, ');
        f.source := replace(f.source, E'    ignored := set_config(''weir.message_lanes'', message_lanes::text, true); -- for weir.vet\n', '');
        EXECUTE format('DROP FUNCTION weir.%1$I; %2$s; REVOKE ALL ON FUNCTION weir.%1$I FROM PUBLIC;
                        ALTER FUNCTION weir.%1$I OWNER TO %3$s', f.name, f.source, f.owner);
        IF f.callers <> '{}' THEN
            EXECUTE format('GRANT EXECUTE ON FUNCTION weir.%I TO %s', f.name, array_to_string(f.callers, ', '));
        END IF;
    END LOOP;
END
$$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
-- Gives it back. Each function keeps its owner and its privileges.
DO $$
DECLARE
    f record;
BEGIN
    FOR f IN
        SELECT proname AS name, proowner::regrole AS owner, pg_get_functiondef(oid) AS source,
               ARRAY(SELECT grantee::regrole FROM aclexplode(proacl) WHERE grantee NOT IN (0, proowner)) AS callers
          FROM pg_proc
         WHERE pronamespace = 'weir'::regnamespace
           AND proname IN ('begin_move', 'move_usual', 'move_searched', 'move_announced', 'move_listed')
    LOOP
        f.source := replace(f.source, 'history text, ', 'history text, message_lanes text[], ');
        f.source := replace(f.source, 'begin_move(subscription, history, ', 'begin_move(subscription, history, message_lanes, ');
        f.source := replace(f.source, '    SET CONSTRAINTS ALL IMMEDIATE;',
                            E'    ignored := set_config(''weir.message_lanes'', message_lanes::text, true); -- for weir.vet\n'
                            || '    SET CONSTRAINTS ALL IMMEDIATE;');
        EXECUTE format('DROP FUNCTION weir.%1$I; %2$s; REVOKE ALL ON FUNCTION weir.%1$I FROM PUBLIC;
                        ALTER FUNCTION weir.%1$I OWNER TO %3$s', f.name, f.source, f.owner);
        IF f.callers <> '{}' THEN
            EXECUTE format('GRANT EXECUTE ON FUNCTION weir.%I TO %s', f.name, array_to_string(f.callers, ', '));
        END IF;
    END LOOP;
END
$$;
-- +goose StatementEnd
