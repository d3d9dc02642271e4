package cli

import "testing"

// A text that YAML has stripped of its quotes is answered with a line that works.
func TestTextInSQLSettingsGetsItsYAML(t *testing.T) {
	c, _, edit := withTables(t, `CREATE TABLE outbox (id serial PRIMARY KEY, payload jsonb)`, `
lanes: {stripe: {}, events: {type: "null"}}
subscriptions:
  app:
    table: public.outbox
    order_by: id
    after_move: delete
    items: {events: {tenant_key: 'acme'}}`)
	t.Log(c.run("migrate", "up").wants(exitFailed, `tenant_key: "'acme'"`).stderr)
	edit(`'acme'`, `"'acme'"`)
	confirmMigration(c)
}

func TestColumnWithCapitalsGetsItsYAML(t *testing.T) {
	c, _, edit := withTables(t, `CREATE TABLE calls (id serial PRIMARY KEY, "teamId" text, n int, at timestamptz)`, `
usage:
  meters: {n: {}}
  tables: {calls: {tenant: "teamId", at: at, meters: {n: {}}}}`)
	t.Log(c.run("migrate", "up").wants(exitFailed, `tenant: '"teamId"'`).stderr)
	edit(`"teamId"`, `'"teamId"'`)
	c.run("migrate", "up").wants(exitOK)
}
