-- The subscriptions that empty a plain table of the application. weir migrate up writes the settings, and each move the
-- rest. weir.move_lock lets one relay at a time move that table's rows.
CREATE TABLE weir.outbox_tables (
    name             text COLLATE "C" NOT NULL,
    settings         jsonb NOT NULL,                                         -- the entry of subscriptions, with its defaults
    relation         text NOT NULL,                                          -- the table, as SQL; nothing depends on it
    key              text NOT NULL,                                          -- SQL that names a row
    time_column      text,                                                   -- tells a row's age in reports; NULL if the table has no time
    timed            boolean NOT NULL,                                       -- a row may become pending without a write, as by a due time
    items            bigint NOT NULL DEFAULT 0,                              -- enqueued in all
    skipped          bigint NOT NULL DEFAULT 0,                              -- rows that were moved, and had no item
    moved_at         timestamptz NOT NULL DEFAULT now(),                     -- a relay moves every minute, also if there are no rows
    emptied_at       timestamptz NOT NULL DEFAULT now(),                     -- when a move last left only held rows, and those behind them
    undone           text[] NOT NULL DEFAULT '{}'::text[],                   -- in their order, the keys of rows whose cmin a failed mark has erased
    origin           text,                                                   -- begins the items' references, to tell them from other databases'
    key_sequence     text,                                                   -- numbers the rows; NULL if weir can't watch one
    moved_keys       jsonb NOT NULL DEFAULT '{}'::jsonb,                     -- see weir.moved_keys
    earlier_prefixes text[],                                                 -- see weir.earlier_prefixes
    configured_at    timestamptz NOT NULL DEFAULT now(),                     -- when the settings or the table's time_column last changed

    CONSTRAINT outbox_tables_pkey PRIMARY KEY (name),
    CONSTRAINT outbox_tables_name_is_a_lowercase_word CHECK (name ~ '^[a-z][a-z0-9_]{0,49}$')
);
