package main

// counter is one way to add up usage. Each has a table totals, or a view of that name.
type counter struct {
	name   string
	schema string
	record string // the statement of a request, for the tenant $1
	job    string // runs once a second; "" if there is none
}

const (
	totalsSQL = `CREATE TABLE totals (tenant text, hour timestamptz, total numeric NOT NULL, PRIMARY KEY (tenant, hour));`
	eventsSQL = `CREATE TABLE events (tenant text NOT NULL, value numeric NOT NULL DEFAULT 1, created_at timestamptz NOT NULL DEFAULT now());`
	addSQL    = ` ON CONFLICT (tenant, hour) DO UPDATE SET total = totals.total + excluded.total`
)

// counters returns weir, and then the three that people write by hand.
func counters() []counter {
	return []counter{{
		name:   "weir",
		schema: `CREATE VIEW totals AS SELECT total FROM weir.windows`,
		record: `INSERT INTO weir.usage (tenant_key, meter) VALUES ($1, 'requests')`,
	}, {
		name:   "upsert of a counter row",
		schema: totalsSQL,
		record: `INSERT INTO totals VALUES ($1, date_trunc('hour', now()), 1)` + addSQL,
	}, {
		name: "trigger that sums",
		schema: totalsSQL + eventsSQL + `
CREATE FUNCTION add() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO totals VALUES (NEW.tenant, date_trunc('hour', NEW.created_at), NEW.value)` + addSQL + `;
    RETURN NULL;
END $$;
CREATE TRIGGER add AFTER INSERT ON events FOR EACH ROW EXECUTE FUNCTION add()`,
		record: `INSERT INTO events (tenant) VALUES ($1)`,
	}, {
		name:   "job over created_at",
		schema: totalsSQL + eventsSQL + `CREATE INDEX ON events (created_at); CREATE TABLE last_run AS SELECT now() AS at`,
		record: `INSERT INTO events (tenant) VALUES ($1)`,
		job: `
WITH moved AS (UPDATE last_run SET at = now())
INSERT INTO totals
SELECT tenant, date_trunc('hour', created_at), sum(value)
  FROM events
 WHERE created_at >= (SELECT at FROM last_run) AND created_at < now()
 GROUP BY 1, 2` + addSQL,
	}}
}
