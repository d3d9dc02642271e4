-- Records what a trigger has read of the application's statement. weir.record_changes explains the arguments.
CREATE OR REPLACE FUNCTION weir.record_statement(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    PERFORM weir.note_rows(olds, news, moment, handling);
    RETURN weir.record_changes(source, olds, news, moment, handling, earlier_olds, earlier_news);
END
$function$;
