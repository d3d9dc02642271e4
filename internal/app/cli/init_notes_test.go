package cli

import "testing"

const unknownCallerSQL = `CREATE TABLE calls (id serial PRIMARY KEY, team_id int, tokens int, created_at timestamptz);
	INSERT INTO calls VALUES (1, 77, 5, now());`

func TestInitAppliesBeforeTheFirstCustomer(t *testing.T) {
	c, _, _ := withTables(t, payingTeamSQL+unknownCallerSQL+`UPDATE calls SET team_id = 1;
		UPDATE teams SET stripe_customer_id = NULL; ALTER TABLE teams ADD billable bool`, "")
	t.Log(c.run("init", "--old-job=no", "--apply").
		wants(exitOK, "Warning: nobody would be billed", "whatever public.teams.billable is", "records new rows of public.calls").stdout)
}

func TestInitMayBeToldToBillNobody(t *testing.T) {
	c, _, _ := withTables(t, payingTeamSQL+unknownCallerSQL, "")
	c.run("init", "--old-job=no", "--apply").wants(exitFailed, "--allow-no-bills")
	c.run("init", "--old-job=no", "--apply", "--allow-no-bills").wants(exitOK, "records new rows of public.calls")
}

func TestInitLeavesAnOutboxAlone(t *testing.T) {
	const entry = `subscriptions: {app: {table: public.usage_outbox, order_by: id, after_move: delete,
  items: {stripe: {mode: test, tenant_key: team_id}}}}`
	c, db, edit := withTables(t, payingTeamSQL+`
		CREATE TABLE usage_outbox (id serial PRIMARY KEY, team_id int, tokens int, payload jsonb, created_at timestamptz)`, "")
	c.run("init", "--table=usage_outbox").wants(exitOK, "looks like an outbox", "own-outbox.md")
	refuses := func() {
		t.Helper()
		c.run("init", "--old-job=no", "--apply", "--table=usage_outbox").wants(exitFailed, "sends and then deletes", "own-outbox.md")
		c.run("init", "--old-job=no", "--apply").wants(exitFailed)
		finds(t, db, `SELECT source FROM weir.followed_meters`, "")
	}
	edit("", entry)
	refuses()
	confirmMigration(c)
	edit(entry, "") // only the database knows the entry now
	refuses()
}
