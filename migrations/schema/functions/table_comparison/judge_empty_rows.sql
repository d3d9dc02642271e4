-- Says whether rows of a followed table have stopped getting a quantity. It returns these parts of a pass's result, and
-- reads those of the pass before:
--
--   stopped      the empty rows, as {rows, since, key}; also their share of the rows since then, and the usual share
--   empty_share  the share of empty rows that a day has had in the last weeks, while nothing was stopped
--   meant        the share that a person has accepted, and when: see weir.accept_empty_rows
--
-- Say 2 % of the rows were empty, and 34 % are since Monday. A week later the pass reads no row from before Monday. So
-- the finding is kept until the last day is back within a quarter of the way from the usual share: under 10 %.
CREATE OR REPLACE FUNCTION weir.judge_empty_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known        jsonb := nullif(c.result -> 'stopped', 'null');
    known_share  float8 := coalesce(known ->> 'share', '1'); -- release 0.6.0 stored no shares
    usual_share  float8 := coalesce(known ->> 'usual_share', '0');
    meant        jsonb := nullif(c.result -> 'meant', 'null');
    meant_share  float8 := meant ->> 'share';
    empty_share  float8 := c.result ->> 'empty_share';
    n            record;
    recent_share float8 := 0;
    stopped      jsonb;
    weight       float8;
BEGIN
    IF EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND inside AND coalesce(value, 0) = 0) THEN
        WITH rows AS MATERIALIZED (
            SELECT at, empty FROM weir.rows_with_quantities(m, c)
        )
        SELECT count(*) FILTER (WHERE in_last_day) AS day, avg(empty::int) FILTER (WHERE in_last_day) AS day_share,
               avg(empty::int) AS share, count(*) FILTER (WHERE empty) AS empty,
               count(*) FILTER (WHERE empty AND at >= (known ->> 'since')::timestamptz) AS empty_since_known
          INTO n
          FROM (SELECT *, at > (SELECT max(at) - interval '24 hours' FROM rows) AS in_last_day FROM rows) placed;
        recent_share := coalesce(CASE WHEN n.day >= 20 THEN n.day_share ELSE n.share END, 0);

        IF (known ->> 'rows')::bigint >= 20 AND recent_share >= greatest(0.04, usual_share + (known_share - usual_share) / 4) THEN
            stopped := known || jsonb_build_object('rows', greatest((known ->> 'rows')::bigint, n.empty_since_known));
        ELSIF n.empty > 0 AND (meant IS NULL OR recent_share > meant_share + (1 - meant_share) / 4) THEN
            stopped := weir.find_stopped(m, c);
            -- Jobs that take days, or a cleanup of old failures, make the newest rows emptier in every pass.
            IF stopped IS NULL AND n.empty >= 20 AND recent_share >= greatest(0.08, 2 * empty_share) THEN
                stopped := weir.find_emptier_rows(m, c, recent_share);
            END IF;
        END IF;
    END IF;

    IF stopped IS NULL AND c.rows_read >= 100 THEN -- a moving average over about two weeks
        weight := weir.clamp(extract(epoch FROM c.began_at - c.compared_at) / (14 * 86400), 0, 1);
        empty_share := coalesce(empty_share + weight * (recent_share - empty_share), recent_share);
    END IF;
    IF recent_share < meant_share / 4 AND (meant ->> 'at')::timestamptz < c.began_at - interval '1 day' THEN
        meant := NULL; -- the rows have their quantities again
    END IF;
    RETURN jsonb_build_object('stopped', stopped, 'empty_share', empty_share, 'meant', meant);
END
$function$;
