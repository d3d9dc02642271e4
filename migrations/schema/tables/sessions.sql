-- Who is signed in to a console, so that all consoles agree. Signing out deletes the row.
CREATE TABLE weir.sessions (
    digest  bytea NOT NULL,                                                  -- SHA-256 of the cookie, which it doesn't reveal
    ends_at timestamptz NOT NULL,

    CONSTRAINT sessions_pkey PRIMARY KEY (digest)
);
