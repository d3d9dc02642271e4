CREATE TABLE IF NOT EXISTS weir.lane_controls (
    exporter     text COLLATE "C" NOT NULL,
    paused_at    timestamptz,
    paused_by    text,
    pause_reason text,
    woken_at     timestamptz,
    CONSTRAINT lane_controls_pkey PRIMARY KEY (exporter),
    CONSTRAINT lane_controls_pause_check CHECK (num_nonnulls(paused_at, paused_by, pause_reason) = ANY (ARRAY[0, 3]))
);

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
