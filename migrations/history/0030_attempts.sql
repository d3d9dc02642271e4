CREATE TABLE IF NOT EXISTS weir.attempts (
    item_id          bigint NOT NULL,
    lease_token      bigint NOT NULL,
    claimed_at       timestamptz,
    at               timestamptz NOT NULL DEFAULT clock_timestamp(),
    number           integer NOT NULL,
    seconds          real NOT NULL DEFAULT 0,
    may_have_arrived boolean NOT NULL,
    outcome          text COLLATE "C" NOT NULL,
    exporter         text COLLATE "C" NOT NULL,
    relay            text NOT NULL,
    code             text NOT NULL DEFAULT '',
    detail           text NOT NULL DEFAULT '',
    provider_ref     text NOT NULL DEFAULT '',
    CONSTRAINT attempts_pkey PRIMARY KEY (item_id, lease_token, outcome),
    CONSTRAINT attempts_outcome_check CHECK (outcome IN ('accepted', 'retry', 'uncertain', 'rejected', 'quarantined', 'lost')),
    CONSTRAINT attempts_claimed_check CHECK ((outcome = 'lost') = (claimed_at IS NULL))
);

CREATE INDEX IF NOT EXISTS attempts_lane_idx ON weir.attempts (exporter, at);

-- Whoever could read items reads their history, and whoever could settle them writes it.
DO $$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('GRANT %s ON weir.attempts TO %s', CASE a.privilege_type WHEN 'UPDATE' THEN 'INSERT, DELETE' ELSE 'SELECT' END, a.grantee::regrole)
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid = 'weir.deliveries'::regclass AND a.privilege_type IN ('SELECT', 'UPDATE') AND a.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE statement;
    END LOOP;
END
$$;
