-- Requests to emit all usage of a tenant that was committed before them.
CREATE TABLE weir.flushes (
    id         bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    tenant_key text COLLATE "C" NOT NULL,
    asked_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    done_at    timestamptz,
    held       integer,                                                      -- how many of the tenant's windows could not emit

    -- A request is fulfilled once every source's cursor has passed the transaction that made it.
    xact       xid8 NOT NULL DEFAULT pg_current_xact_id(),

    -- An edge that comes or goes changes what the periods around it owe, also if they are billed and get no more usage. It
    -- leaves a request for the next cut, so whoever changes it locks no window.
    edge       timestamptz,

    CONSTRAINT flushes_pkey PRIMARY KEY (id),
    CONSTRAINT flushes_done_check CHECK ((done_at IS NULL) = (held IS NULL))
);

CREATE INDEX flushes_open_idx ON weir.flushes (id) WHERE done_at IS NULL;
