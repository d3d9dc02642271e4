-- Fails a transaction that reads more than 100 rows of the large tables while it keeps writers out of one of them. Such a
-- lock lasts the longer the more rows there are, however short it is in a test.
CREATE VIEW public.large AS
SELECT relid, seq_tup_read + idx_tup_fetch AS rows FROM pg_stat_xact_user_tables
 WHERE schemaname = 'weir' AND relname IN ('outbox', 'deliveries', 'operations')
    OR schemaname = 'public' AND relname = 'requests';

CREATE FUNCTION public.guard() RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    total bigint := (SELECT sum(rows) FROM public.large); -- may include earlier transactions
    first bigint := coalesce(nullif(current_setting('guard.first', true), ''), set_config('guard.first', total::text, true));
BEGIN
    IF NOT EXISTS (
        SELECT FROM pg_locks JOIN public.large ON relid = relation
         WHERE pid = pg_backend_pid() AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')) THEN
        PERFORM set_config('guard.first', total::text, true); -- nobody has waited so far
    ELSIF total - first > 100 THEN
        RAISE EXCEPTION 'not online: % rows were read while writers wait', total - first;
    END IF;
    RETURN true;
END
$$;
CREATE FUNCTION public.guard_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM public.guard(); END';

-- A migration's transaction ends with its row in this table.
ALTER TABLE weir.migrations ADD CONSTRAINT guard CHECK (public.guard()) NOT VALID;
CREATE EVENT TRIGGER guard_start ON ddl_command_start EXECUTE FUNCTION public.guard_ddl();
CREATE EVENT TRIGGER guard_end ON ddl_command_end EXECUTE FUNCTION public.guard_ddl();
