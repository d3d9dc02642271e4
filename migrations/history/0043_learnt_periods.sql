-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- What relays have learnt from the provider's subscriptions: for each metered item, the spans of one period and price.
-- They become the tenants' rows in weir.edges.
CREATE TABLE IF NOT EXISTS weir.periods (
    exporter     text COLLATE "C" NOT NULL,
    subscription text COLLATE "C" NOT NULL,
    item         text COLLATE "C" NOT NULL,
    begins       timestamptz NOT NULL,
    ends         timestamptz NOT NULL,
    customer     text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL, -- the provider's id
    price        text NOT NULL,
    added        timestamptz NOT NULL,      -- when the item was
    repriced     boolean NOT NULL,          -- the span begins with a change of price
    flexible     boolean NOT NULL,          -- such a change bills the earlier usage; otherwise the provider drops it
    seen_at      timestamptz NOT NULL,      -- the time of the latest state of the subscription that has changed its rows

    PRIMARY KEY (exporter, subscription, item, begins),
    CHECK (begins < ends)
);
-- +goose StatementEnd
CREATE INDEX IF NOT EXISTS periods_customer_idx ON weir.periods (customer, meter);

-- +goose StatementBegin
ALTER TABLE weir.edges
    ADD COLUMN IF NOT EXISTS learnt    jsonb,   -- the customer whose subscription has it, by meter; NULL: a person has inserted it
    ADD COLUMN IF NOT EXISTS recounted boolean; -- whether the windows across it could be read again; NULL: there are none
-- +goose StatementEnd

-- +goose StatementBegin
-- Lets a person's edge take the place of a learnt one in the same second, so that inserting it never fails.
CREATE OR REPLACE FUNCTION weir.replace_learnt() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    learnt weir.edges;
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.replace_learnt() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    DELETE FROM weir.edges e WHERE (e.tenant_key, e.at) = (NEW.tenant_key, NEW.at) AND e.learnt IS NOT NULL RETURNING e.* INTO learnt;
    IF learnt.kind = NEW.kind AND NEW.meters IS NOT NULL THEN
        NEW.meters := ARRAY(SELECT DISTINCT unnest(NEW.meters || learnt.meters) ORDER BY 1);
    END IF;
    RETURN NEW;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.replace_learnt FROM PUBLIC;
CREATE OR REPLACE TRIGGER replace_learnt BEFORE INSERT ON weir.edges FOR EACH ROW WHEN (NEW.learnt IS NULL) EXECUTE FUNCTION weir.replace_learnt();

-- A window without rows repeats a level, or has what another window has counted across an edge. A window
-- that was split off another takes over what that has sent for it.
-- +goose StatementBegin
ALTER TABLE weir.windows
    DROP CONSTRAINT IF EXISTS windows_rows_check,
    ADD CONSTRAINT windows_rows_check CHECK (rows > 0 OR rows = 0 AND aggregate IN ('last', 'max', 'unique')) NOT VALID,
    DROP CONSTRAINT IF EXISTS windows_revision_check,
    ADD CONSTRAINT windows_revision_check CHECK (revision > 0 OR revision = 0 AND emitted + corrected = 0) NOT VALID;
-- +goose StatementEnd
ALTER TABLE weir.windows VALIDATE CONSTRAINT windows_rows_check, VALIDATE CONSTRAINT windows_revision_check;

-- +goose StatementBegin
-- What is counted in each hour, also in the one that is running. A maximum and a number of unique things belong to a
-- whole billing period: weir.windows has them.
CREATE OR REPLACE VIEW weir.usage_hourly AS
SELECT tenant_key, meter, dimensions::jsonb AS dimensions, hour,
       sum(rows)::bigint AS rows,
       CASE aggregate WHEN 'last' THEN (array_agg(total ORDER BY last_at DESC))[1] ELSE sum(total) END AS total,
       side AS from_at
  FROM (SELECT tenant_key, meter, dimensions, aggregate, rows, total, last_at, date_bin('1 hour', from_at, '2000-01-01Z') AS hour,
               greatest(date_bin('1 hour', from_at, '2000-01-01Z'),
                        coalesce(since, (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = w.tenant_key AND e.at <= w.from_at))) AS side
          FROM weir.windows w
         WHERE aggregate IN ('sum', 'count', 'last') AND rows > 0) windows
 GROUP BY tenant_key, meter, windows.dimensions, aggregate, hour, side;
-- +goose StatementEnd
