-- +goose Up

-- What people have told the relays about a lane. It has no row until somebody pauses it, or retries its items.
CREATE TABLE IF NOT EXISTS weir.lane_controls (
    exporter     text COLLATE "C" NOT NULL,                                  -- the lane
    paused_at    timestamptz,                                                -- set: no claim takes an item of the lane
    paused_by    text,
    pause_reason text,
    woken_at     timestamptz,                                                -- when somebody last asked relays to try at once

    CONSTRAINT lane_controls_pkey PRIMARY KEY (exporter),
    CONSTRAINT lane_controls_pause_check CHECK (num_nonnulls(paused_at, paused_by, pause_reason) = ANY (ARRAY[0, 3]))
);

-- Every claim reads the table, so delivery must not wait for weir migrate roles. Whoever may read or change the states
-- of items may do the same with the controls.
-- +goose StatementBegin
DO $$
DECLARE
    step text;
BEGIN
    FOR step IN
        SELECT format('GRANT %s ON weir.lane_controls TO %s',
                      CASE a.privilege_type WHEN 'UPDATE' THEN 'INSERT, UPDATE' ELSE 'SELECT' END,
                      CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid = 'weir.deliveries'::regclass
           AND a.privilege_type IN ('SELECT', 'UPDATE')
           AND a.grantee <> c.relowner
    LOOP
        EXECUTE step;
    END LOOP;
END
$$;
-- +goose StatementEnd
