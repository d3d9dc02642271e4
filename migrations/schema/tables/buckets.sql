-- What has been confirmed of each bucket: the usage of one customer on one meter in one hour. The items may be gone
-- by now. The exporter stands for the provider's account, since a lane sends to one.
CREATE TABLE weir.buckets (
    exporter   text COLLATE "C" NOT NULL,
    mode       text COLLATE "C" NOT NULL,                                    -- live or test
    meter      text COLLATE "C" NOT NULL,                                    -- its event name
    customer   text COLLATE "C" NOT NULL,                                    -- the provider's
    hour       timestamptz NOT NULL,                                         -- in which the usage happened; its start, UTC
    events     bigint NOT NULL DEFAULT 0,                                    -- confirmed, less those that confirmed items took back
    value      numeric NOT NULL DEFAULT 0,                                   -- their sum
    last_at    timestamptz,                                                  -- the latest of them: when it happened
    last_value numeric,                                                      -- and its value
    updated_at timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT buckets_pkey PRIMARY KEY (exporter, mode, meter, customer, hour),
    CONSTRAINT buckets_hour_check CHECK ((EXTRACT(epoch FROM hour) % 3600::numeric) = 0::numeric),
    CONSTRAINT buckets_last_check CHECK ((last_at IS NULL) = (last_value IS NULL))
);

CREATE INDEX buckets_hour_idx ON weir.buckets (hour);                        -- for their removal

CREATE INDEX buckets_updated_idx ON weir.buckets (updated_at);
