-- Writes to an application's table that its cursor may not see. weir reads a row once, when the cursor passes the row's
-- mark. So it misses a row that is deleted before that moment, and one that is copied or changed after it.
CREATE TABLE weir.escaped_rows (
    view     text COLLATE "C" NOT NULL,
    id       bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    what     text NOT NULL,
    relation regclass NOT NULL,
    mark     xid8 NOT NULL,                                                  -- of a renewed row: the one that it had
    data     jsonb NOT NULL,                                                 -- the row
    was      jsonb,                                                          -- the row before the change
    certain  boolean NOT NULL DEFAULT false,                                 -- false: the cursor's next move decides whether it was missed
    noted_by xid8 NOT NULL DEFAULT pg_current_xact_id(),
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT escaped_rows_pkey PRIMARY KEY (view, id),
    CONSTRAINT escaped_rows_what_check CHECK (what = ANY (ARRAY['copied', 'changed', 'deleted', 'renewed', 'lost',
        'dropped']))
);

CREATE INDEX escaped_rows_open_idx ON weir.escaped_rows (view, mark) WHERE NOT certain;
