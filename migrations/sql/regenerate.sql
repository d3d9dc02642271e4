-- The functions that weir generates for followed tables and outbox tables must fit the new ones.
FOR o IN
    SELECT source, tgrelid, bool_and(weir.is_followed(m)) AS intact,
           pg_has_role(proowner, 'USAGE')
           AND pg_has_role(proowner, (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass), 'USAGE') AS replaceable
      FROM weir.followed_meters m
      JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || source)
      JOIN pg_trigger ON tgfoid = p.oid AND tgparentid = 0
     GROUP BY source, tgrelid, proowner
LOOP
    IF o.replaceable THEN
        PERFORM weir.create_trigger_function(o.source, o.tgrelid);
    ELSE
        PERFORM weir.create_triggers(o.source, o.tgrelid);
    END IF;
    UPDATE weir.followed_meters SET digest = '' WHERE source = o.source AND NOT o.intact; -- a gap stays known
END LOOP;
PERFORM weir.create_move_functions();
