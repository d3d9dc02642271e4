-- Adds to weir.payers what a row of weir.customers says now, unless that is no news. It runs in the application's
-- transactions, so it changes no row that a relay writes. With billed, the usage is sent until subscriptions are read.
CREATE OR REPLACE FUNCTION weir.add_payer(said weir.customers, present boolean, billed boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    latest weir.payers;
    gap    weir.payers; -- the time without a row, which the new row takes over
    noted  timestamptz;
    begins timestamptz;
    bare   boolean; -- as in weir.payers.plain
BEGIN
    IF NOT present OR said.customer IS NOT NULL AND num_nonnulls(said.paying, said.meters, said.mirrored) = 0 THEN
        bare := nullif(weir.is_plain(said.exporter), false);
    END IF;
    IF present THEN
        DELETE FROM weir.payers
         WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter) AND NOT listed
           AND noted_at = (SELECT max(noted_at) FROM weir.payers
                            WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter))
     RETURNING * INTO gap;
    END IF;
    SELECT * INTO latest
      FROM weir.payers
     WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter)
     ORDER BY noted_at DESC
     LIMIT 1;
    IF (gap.noted_at < now()) IS NOT TRUE AND (latest.listed, latest.customer, latest.paying, latest.meters, latest.plain)
       IS NOT DISTINCT FROM (present, said.customer, said.paying, said.meters, bare) THEN
        RETURN;
    END IF;
    noted := greatest(clock_timestamp(), latest.noted_at + interval '1 microsecond');
    begins := date_trunc('second', noted);
    IF latest.customer IS NOT NULL AND latest.paying IS NOT FALSE THEN -- a payer's last second is owed
        begins := begins + interval '1 second';
    END IF;
    INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters, subscribed, plain)
    VALUES (said.tenant_key, said.exporter, noted,
            CASE WHEN latest.since IS NULL THEN '-infinity' ELSE coalesce(gap.since, greatest(begins, latest.since)) END,
            present, said.customer, said.paying, said.meters,
            CASE WHEN said.customer IS NULL OR NOT said.paying THEN NULL
                 WHEN billed THEN '{}'
                 WHEN latest.customer = said.customer AND gap.since IS NULL THEN latest.subscribed END,
            bare)
        ON CONFLICT DO NOTHING;
END
$function$;
