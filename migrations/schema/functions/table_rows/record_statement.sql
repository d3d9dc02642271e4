-- Records what a trigger has read of the application's statement. weir.record_changes explains the arguments.
--
-- Above READ COMMITTED, Postgres refuses to change a row that somebody has changed since the snapshot, as a relay does
-- when a running row follows its parent. The statement's changes then wait for weir.record_postponed. Catching that
-- error takes a subtransaction's id, so this function does so only while the error can occur.
CREATE OR REPLACE FUNCTION weir.record_statement(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    latest weir.reading;
BEGIN
    PERFORM weir.note_rows(olds, news, moment, handling);
    IF olds IS NULL OR NOT weir.may_meet_relay() THEN
        RETURN weir.record_changes(source, olds, news, moment, handling, earlier_olds, earlier_news);
    END IF;

    BEGIN
        RETURN weir.record_changes(source, olds, news, moment, handling, earlier_olds, earlier_news);
    EXCEPTION WHEN serialization_failure THEN
    END;
    FOR i IN 1..cardinality(olds) LOOP
        latest := coalesce(news[i], olds[i]);
        IF news IS NULL THEN
            latest.until := least(latest.until, moment);
        END IF;
        CONTINUE WHEN olds[i] = news[i] AND earlier_olds[i] IS NOT DISTINCT FROM earlier_news[i];
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, noted_at)
        VALUES (source, latest.meter, 'locked', to_jsonb(latest),
                jsonb_build_object('old', olds[i], 'deleted', news IS NULL, 'handling', handling,
                                   'earlier_old', coalesce(to_jsonb(earlier_olds[i]), '{}'),
                                   'earlier_new', coalesce(to_jsonb(earlier_news[i]), '{}')), moment);
    END LOOP;
    RETURN cardinality(olds);
END
$function$;
