CREATE TABLE IF NOT EXISTS weir.two_ways (
    meter       text COLLATE "C" NOT NULL,
    since       timestamptz,
    tables      text[] NOT NULL DEFAULT '{}'::text[],
    answered_to timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,
    CONSTRAINT two_ways_pkey PRIMARY KEY (meter)
);

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS backfilled_to timestamp with time zone;
ALTER TABLE weir.periods ADD COLUMN IF NOT EXISTS after_trial boolean;
