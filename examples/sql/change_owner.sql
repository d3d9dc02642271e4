-- Gives the schema weir, its objects and its publications to another role. Run it in psql as a superuser, with your
-- role in place of app. See docs/billing/following.md.
ALTER SCHEMA weir OWNER TO app;
SELECT format('ALTER TABLE %s OWNER TO app', oid::regclass) FROM pg_class
 WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'p', 'v', 'S') ORDER BY relkind = 'S' \gexec
SELECT format('ALTER ROUTINE %s OWNER TO app', oid::regprocedure) FROM pg_proc
 WHERE pronamespace = 'weir'::regnamespace \gexec
SELECT format('ALTER PUBLICATION %I OWNER TO app', pubname) FROM pg_publication
 WHERE pubname IN ('weir', 'weir_inserts') \gexec
