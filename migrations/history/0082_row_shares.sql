CREATE TABLE IF NOT EXISTS weir.merged_items (
    id          bigint NOT NULL,
    inserted_at timestamptz NOT NULL,
    seconds     smallint[] NOT NULL,
    amounts     numeric[] NOT NULL,
    CONSTRAINT merged_items_pkey PRIMARY KEY (id, inserted_at)
);

CREATE TABLE IF NOT EXISTS weir.row_shares (
    row_at     timestamptz NOT NULL,
    at         timestamptz,
    noted_at   timestamptz NOT NULL,
    whole      boolean NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C",
    dimensions jsonb,
    value      numeric NOT NULL,
    seen       numeric NOT NULL
);

ALTER TABLE weir.row_shares REPLICA IDENTITY FULL;
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS earlier jsonb;
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS shared_from timestamp with time zone;
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS admitted tstzrange;
ALTER TABLE weir.removals ADD COLUMN IF NOT EXISTS merged_in xid8;
ALTER TABLE weir.usage_events ADD COLUMN IF NOT EXISTS negative boolean;
CREATE INDEX IF NOT EXISTS row_shares_key_idx ON weir.row_shares (key);
CREATE INDEX IF NOT EXISTS row_shares_row_at_idx ON weir.row_shares (row_at);

DROP INDEX CONCURRENTLY IF EXISTS weir.spans_until_idx;
CREATE INDEX CONCURRENTLY spans_until_idx ON weir.spans ((seen ->> 'until'::text) COLLATE "C");

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_changes_idx;
CREATE INDEX CONCURRENTLY waiting_usage_changes_idx ON weir.waiting_usage (noted_at, id) WHERE reason = ANY (ARRAY['posted'::text, 'pending'::text, 'approved'::text, 'moving'::text]);

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_late_idx;
CREATE INDEX CONCURRENTLY waiting_usage_late_idx ON weir.waiting_usage (source) WHERE reason = 'late'::text;

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_locked_idx;
CREATE INDEX CONCURRENTLY waiting_usage_locked_idx ON weir.waiting_usage (source) WHERE reason = 'locked'::text;

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_unread_idx;
CREATE INDEX CONCURRENTLY waiting_usage_unread_idx ON weir.waiting_usage (source, meter, noted_at) WHERE columns IS NOT NULL;
