-- What a relay does now. It isn't in weir.relays, which producers read, since a busy relay writes it every two seconds.
CREATE TABLE weir.reports (
    started_at timestamptz NOT NULL,                                         -- identifies the process, as in weir.relays
    owner      text NOT NULL,
    at         timestamptz NOT NULL DEFAULT clock_timestamp(),
    report     json NOT NULL,

    CONSTRAINT reports_pkey PRIMARY KEY (started_at)
) WITH (fillfactor=20);
