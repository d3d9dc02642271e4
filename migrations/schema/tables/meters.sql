-- How a meter counts, and where its windows are billed. A row holds for what happened from valid_from on, until the
-- next one of the meter. Usage of a meter without a row is counted, and held in weir.strays.
CREATE TABLE weir.meters (
    meter           text COLLATE "C" NOT NULL,                               -- as in weir.usage
    valid_from      timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,
    aggregate       text NOT NULL,                                           -- sum, count, last: of each window; max, unique: of each billing period
    width           interval NOT NULL DEFAULT '01:00:00'::interval,          -- of a window
    every           interval NOT NULL DEFAULT '1 day'::interval,             -- an open window emits what it has gained this often
    grace           interval NOT NULL DEFAULT '00:02:00'::interval,          -- how long a window waits for late rows
    dimensions      text[] NOT NULL DEFAULT '{}'::text[],                    -- that tell series apart; others don't count
    max_series      integer NOT NULL DEFAULT 1000,                           -- of a tenant in a window; one that has more is held
    exporter        text COLLATE "C" NOT NULL DEFAULT 'stripe',
    account         text NOT NULL DEFAULT '',                                -- destination_account,
    mode            text NOT NULL,                                           -- mode and
    mapping_version text NOT NULL DEFAULT '1',                               -- mapping_version of the items
    payload         jsonb NOT NULL DEFAULT '{}'::jsonb,                      -- what their payloads hold besides: the provider's meter, or a feature
    needs_customer  boolean NOT NULL DEFAULT false,                          -- true: held until weir.customers names one; false: the tenant_key will do
    unit            interval,                                                -- of time_weighted: a level of 1 for this long bills 1; NULL: an hour
    expire_after    interval,                                                -- of time_weighted: a level counts for this long at most; NULL: until the next one

    -- The setting every, if it is under a minute. The column every then has a minute.
    early_every     interval,

    -- Relays keep these three equal in all rows of a meter. The last two are only for meters with levels.
    repeat          boolean NOT NULL DEFAULT false,                          -- of last and max: each period begins with the latest level
    scheduled       boolean NOT NULL DEFAULT false,                          -- only weir run --once has had the meter lately
    missing_since   timestamptz,                                             -- no relay has had it in its settings since; its levels wait

    -- A person has ended the meter's levels at this time. If the meter returns, it gets a new row.
    ended_at        timestamptz,

    -- A larger event, in either direction, waits in weir.large_events. That of a meter's latest row holds for all times.
    max_value       numeric,

    CONSTRAINT meters_pkey PRIMARY KEY (meter, valid_from),
    CONSTRAINT meters_account_has_up_to_255_plain_characters CHECK ((account COLLATE "C") ~ '^[!-~]{0,255}$'),
    CONSTRAINT meters_aggregate_check CHECK (aggregate = ANY (ARRAY['sum', 'count', 'last', 'max', 'unique',
        'time_weighted'])),
    CONSTRAINT meters_early_every_is_1_to_59_seconds CHECK (early_every >= '00:00:01'::interval
        AND early_every < '00:01:00'::interval),
    CONSTRAINT meters_every_is_a_minute_or_more CHECK (every >= '00:01:00'::interval),
    CONSTRAINT meters_exporter_is_a_lowercase_word CHECK (exporter ~ '^[a-z][a-z0-9_]{0,62}$'),
    CONSTRAINT meters_grace_is_0_to_30_days CHECK (grace >= '00:00:00'::interval AND grace <= '30 days'::interval),
    CONSTRAINT meters_mapping_version_has_1_to_63_plain_characters
        CHECK ((mapping_version COLLATE "C") ~ '^[!-~]{1,63}$'),
    CONSTRAINT meters_max_series_check CHECK (max_series > 0),
    CONSTRAINT meters_meter_has_1_to_100_plain_characters CHECK ((meter COLLATE "C") ~ '^[!-~]{1,100}$'),
    CONSTRAINT meters_mode_is_live_or_test CHECK (mode = ANY (ARRAY['live', 'test'])),
    CONSTRAINT meters_payload_is_an_object CHECK (jsonb_typeof(payload) = 'object'),
    CONSTRAINT meters_unit_is_a_second_or_more CHECK (unit >= '00:00:01'::interval),
    CONSTRAINT meters_valid_from_is_a_full_hour CHECK (NOT isfinite(valid_from)
        AND valid_from < '2000-01-01 00:00:00+00'::timestamptz
        OR (EXTRACT(epoch FROM valid_from) % 3600::numeric) = 0::numeric),
    CONSTRAINT meters_width_divides_an_hour CHECK (width >= '00:01:00'::interval
        AND (3600::numeric % EXTRACT(epoch FROM width)) = 0::numeric)
);
