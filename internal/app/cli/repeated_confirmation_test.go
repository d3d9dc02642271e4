package cli

import "testing"

// A command from the shell's history doesn't undo what a colleague has decided since.
func TestRepeatedConfirmationChangesNothing(t *testing.T) {
	const table = `CREATE TABLE events (id serial PRIMARY KEY, tenant text, payload jsonb)`
	const entry = `{table: public.events, order_by: id, after_move: delete, items: {events: {tenant_key: tenant}}}`
	c, db, _ := withTables(t, table, nullLanes+"subscriptions: {theirs: "+entry+"}\n")
	db.Exec(t, `INSERT INTO events (tenant, payload) VALUES ('acme', '{"buyer": {"tags": ["vip"]}, "amount": 12.50}')`)
	confirmMigration(c, "its destination counts it twice")

	var preview struct{ Token string }
	c.run("pause", "events", "--json").wants(exitOK).json(&preview)
	pause := []string{"pause", "events", "--yes", "--token", preview.Token, "--reason", "maintenance"}
	c.run(pause...).wants(exitOK, "paused by")
	c.yes("resume", "events", "--reason", "it is back").wants(exitOK, "is resumed")
	c.run(pause...).wants(exitFailed, "nothing was done")

	c.run("run", "--once").wants(exitOK)
	c.run("list", "--payload-has", "buyer.tags = vip", "--payload-has", "amount=12.5").wants(exitOK, "acme", "accepted")
	c.yes("pause", "events", "--reason", "once more").wants(exitOK, "paused by")
}
