package cli

import (
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const requestsSQL = `CREATE TABLE requests (id serial PRIMARY KEY, account text DEFAULT 'cus_1', tokens_in int,
	at timestamptz DEFAULT now())`

const requestsSettings = `
usage:
  meters: {input_tokens: {}}
  tables: {requests: {tenant: account, at: at, meters: {input_tokens: {value: tokens_in}}}}`

// A column changes its unit before the settings. What the comparison has seen is right at once, and the rest is offered.
func TestRefundAfterAChangeOfUnit(t *testing.T) {
	pgtest.Long(t)
	c, db, edit := withTables(t, requestsSQL, requestsSettings)
	c.run("migrate", "up").wants(exitOK)
	db.Exec(t, `INSERT INTO requests (tokens_in) VALUES (1), (2), (3)`)
	db.Exec(t, `ALTER TABLE requests ALTER tokens_in TYPE int USING tokens_in * 1000`)
	db.Exec(t, `INSERT INTO requests (tokens_in) VALUES (4000)`)
	c.run("usage", "audit", "--compare").wants(exitFindings)
	c.run("doctor", "--offline").wants(exitFindings, "Check the settings first")
	finds(t, db, `SELECT trim_scale(sum(value))::text FROM weir.usage`, "10")

	db.Exec(t, `INSERT INTO requests (tokens_in) VALUES (5000)`)
	edit("value: tokens_in", "value: tokens_in / 1000")
	c.run("migrate", "up").wants(exitOK, "refunds the excess", "--table requests --why missed")
	var preview struct{ Token string }
	settle := []string{"usage", "settle", "--table=requests", "--why=missed"}
	c.run(append(settle, "--json")...).wants(exitOK, "-4995").json(&preview)
	c.run(append(settle, "--yes", "--token", preview.Token, "--reason=a new unit")...).wants(exitOK)
	c.run("usage", "audit", "--compare").wants(exitOK)
	c.run("test", "billed", "--json").wants(exitOK, `"15"`)
}

// The record says what an action has billed or given up.
func TestRecordHasTheSettledUsage(t *testing.T) {
	pgtest.Long(t)
	c, db, _ := withTables(t, requestsSQL, requestsSettings)
	c.run("migrate", "up").wants(exitOK)
	confirm := func(args ...string) {
		t.Helper()
		var preview struct{ Token string }
		c.run(append(args, "--json")...).wants(exitOK).json(&preview)
		c.run(append(args, "--yes", "--token", preview.Token, "--reason=checked", "--actor=ann")...).wants(exitOK)
	}
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_3', 'tokns', 7);
		SET LOCAL session_replication_role = replica;
		INSERT INTO requests (account, tokens_in) VALUES ('cus_1', 60), ('cus_1', 46), ('cus_2', 5)`)
	confirm("usage", "settle", "--table=requests", "--why=loaded", "--tenant=cus_2", "--dismiss")
	if _, err := (&pass.Cutter{DB: db.Pool()}).Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	confirm("usage", "settle", "--table=requests", "--why=loaded")
	confirm("usage", "write-off", "--meter=tokns")

	t.Log(c.run("operations").wants(exitOK, "5 input_tokens for tenant cus_2", "106 input_tokens for tenant cus_1",
		"7 tokns for tenant cus_3").stdout)
	acts, err := action.Acts(t.Context(), db.Pool(), action.ActFilter{})
	if err != nil || len(acts) != 3 || acts[1].Asked != 2 || acts[1].Done != 2 || acts[1].Moved["billed"] != 2 ||
		acts[0].Moved["written off"] != 1 || acts[2].Moved["dismissed"] != 1 || acts[2].FinishedAt == nil {
		t.Errorf("got %+v, %v", acts, err)
	}
}
