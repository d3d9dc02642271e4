CREATE TABLE IF NOT EXISTS weir.cutovers (
    meter      text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    route      jsonb,
    copy       jsonb,
    decided_at timestamptz NOT NULL DEFAULT now(),
    CONSTRAINT cutovers_pkey PRIMARY KEY (meter, tenant_key, at),
    CONSTRAINT cutovers_at_is_a_full_hour CHECK (at = '-infinity' OR isfinite(at) AND extract(epoch FROM at) % 3600 = 0),
    CONSTRAINT cutovers_route_names_a_lane CHECK (route ?& '{lane,account,mapping_version,payload,needs_customer}'),
    CONSTRAINT cutovers_copy_names_another_lane CHECK (copy IS NULL OR (copy ?& '{account,mapping_version,payload}' AND copy ->> 'lane' <> route ->> 'lane') IS TRUE)
);

CREATE TABLE IF NOT EXISTS weir.handovers (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    since      timestamptz NOT NULL,
    begun      boolean NOT NULL,
    CONSTRAINT handovers_pkey PRIMARY KEY (tenant_key, meter, at)
);
COMMIT;

ALTER TABLE weir.windows
    ADD COLUMN IF NOT EXISTS shadowed numeric,
    ADD COLUMN IF NOT EXISTS late_at  timestamptz;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_late_idx;
CREATE INDEX CONCURRENTLY windows_late_idx ON weir.windows (late_at) WHERE late_at IS NOT NULL;
