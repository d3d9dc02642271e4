-- When usage has stopped waiting in weir. If that usage has missed its invoice, the policy never writes it off.
CREATE TABLE weir.releases (
    at    timestamptz NOT NULL DEFAULT now(),
    whose text COLLATE "C" NOT NULL,                                         -- a tenant or a customer; '' if it wasn't known

    CONSTRAINT releases_pkey PRIMARY KEY (at, whose)
);
