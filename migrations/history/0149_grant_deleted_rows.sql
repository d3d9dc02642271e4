-- weir:after-objects

-- The triggers of a followed table run as the schema's owner, who may not own weir's tables.
DO $$
BEGIN
    EXECUTE concat((
        SELECT string_agg(DISTINCT format('GRANT INSERT ON weir.deleted_rows TO %s', runs_as::regrole), ';')
          FROM weir.followed_meters
          JOIN pg_proc ON oid = to_regproc('weir.table_' || source),
               unnest(ARRAY[proowner, (SELECT nspowner FROM pg_namespace WHERE nspname = 'weir')]) runs_as
         WHERE NOT has_table_privilege(runs_as, 'weir.deleted_rows', 'INSERT')));
END
$$;
