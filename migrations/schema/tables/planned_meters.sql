-- The meters that weir migrate up has last found in its configuration. weir.usage_so_far reads one until a relay has
-- written it into weir.meters. Nothing is billed by this table.
CREATE TABLE weir.planned_meters (
    meter      text COLLATE "C" NOT NULL,
    aggregate  text NOT NULL,
    dimensions text[] NOT NULL,
    unit       interval,

    CONSTRAINT planned_meters_pkey PRIMARY KEY (meter)
);
