package cli

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// operatorOf returns the commands of somebody who has the operator's role, and no settings.
func operatorOf(t *testing.T, owner *cli, db *pgtest.DB) *cli {
	grant := []string{"migrate", "roles"}
	var roles []string
	for job := range strings.FieldsSeq("operator producer relay reader consumer") {
		role := db.Name() + "_" + job
		roles = append(roles, role)
		grant = append(grant, "--"+job, role)
	}
	owner.run(grant...).wants(exitOK)
	t.Cleanup(func() {
		all := strings.Join(roles, ", ")
		if _, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+all+`; DROP ROLE `+all); err != nil {
			t.Error(err)
		}
	})
	db.Exec(t, `ALTER ROLE `+roles[0]+` LOGIN PASSWORD 'secret'`)
	address, err := url.Parse(db.URL())
	must(err)
	address.User = url.UserPassword(roles[0], "secret")
	return newCLI(t, append(way(t, address.String()), "WEIR_HTTP_LISTEN=off", "WEIR_STRIPE_URL=http://127.0.0.1:1")...)
}

// showsUnbilled checks the reason, tenant and quantity of all unbilled usage that a command returns.
func (c *cli) showsUnbilled(command string, want ...string) {
	c.t.Helper()
	var result struct {
		Usage unbilled.Usage `json:"unbilled_usage"`
	}
	c.run(strings.Fields(command + " --json")...).json(&result)
	var got []string
	for _, p := range result.Usage.Parts() {
		got = append(got, fmt.Sprintf("%s %s %v", p.Reason, p.Who(), p.Quantity))
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("weir %s:\ngot  %q\nwant %q", command, got, want)
	}
}

// Without a relay, all commands show an operator the same unbilled usage, and following their advice bills it.
func TestCommandsAgreeOnUnbilledUsage(t *testing.T) {
	owner, db, edit := withTables(t, `CREATE TABLE jobs (id int PRIMARY KEY, account text, n int, at timestamptz DEFAULT now())`,
		`usage: {meters: {units: {}}, tables: {jobs: {tenant: account, at: at, meters: {units: {value: n}}}}}`)
	owner.run("migrate", "up").wants(exitOK)
	operator := operatorOf(t, owner, db)
	allShow := func(want ...string) {
		t.Helper()
		for _, command := range []string{"status", "top", "queue"} {
			operator.showsUnbilled(command, want...)
		}
	}
	allShow()

	db.Exec(t, `SET LOCAL session_replication_role = replica; INSERT INTO jobs VALUES (1, 'a', 29), (2, 'b', 36), (3, 'c', 41)`)
	db.Exec(t, `ALTER TABLE jobs RENAME n TO amount; INSERT INTO jobs VALUES (4, 'a', 1000)`)
	db.Exec(t, `ALTER TABLE jobs DISABLE TRIGGER USER; INSERT INTO jobs VALUES (5, 'b', 20000)`)
	allShow("tables.loaded c 41", "tables.loaded b 36", "tables.loaded a 29",
		"tables.unreadable a unknown", "tables.unrecorded (any tenant) unknown")
	operator.showsUnbilled("explain b", "tables.loaded b 36", "tables.unrecorded (any tenant) unknown")
	operator.run("top").wants(exitOK, "until you act at least 106 `units`")
	operator.run("queue").wants(exitOK, "n, renamed to amount", "jobs:4")
	operator.run("usage", "settle", "--table=jobs", "--why=unreadable", "--dismiss").wants(exitOK, "never be billed")

	edit("value: n", "value: amount")
	owner.run("migrate", "up").wants(exitOK)
	operator.yes("usage", "settle", "--table=jobs", "--why=loaded", "--tenant=c", "--dismiss", "--reason=a copy").wants(exitOK)
	operator.yes("usage", "settle", "--table=jobs", "--why=loaded", "--reason=owed").wants(exitOK)
	operator.yes("usage", "settle", "--table=jobs", "--why=missed", "--reason=owed").wants(exitOK)
	allShow()
	finds(t, db, `SELECT sum(value)::text FROM weir.usage`, "21065")
}

func TestUnbilledUsageCoversEveryStage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := troubled(t)
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
		SELECT 'odd', n, 'test', '1', 'review',
		       jsonb_build_object('customer', 'cus_odd', 'meter', 'tokens', 'value', n, 'timestamp', now())
		  FROM unnest('{70,7}'::int[]) n`)
	s.showsUnbilled("queue", "held.no_customer <b>new 1,250", "invoice.differs cus_1 7", "items.quarantined odd 77",
		"usage.drift known 25", "held.unknown_meter known 9")
	s.db.Exec(t, `UPDATE weir.customers SET tenant_name = 'Acme' WHERE tenant_key = 'known';
		INSERT INTO weir.customers (tenant_key, customer, tenant_name) VALUES ('first', 'cus_1', 'Shop')`)
	s.run("queue").wants(exitOK, "known (Acme)", "cus_1 (Shop)")
	s.showsUnbilled("explain cus_known", "usage.drift known 25", "held.unknown_meter known 9")
}

// A row that repeats a packed item is to be abandoned, but its usage was billed.
func TestRepeatIsNotUnbilled(t *testing.T) {
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
		SELECT 'acme', why, 'test', why, jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', n, 'timestamp', now())
		  FROM (VALUES ('repeated', 100), ('unclear', 7)) v (why, n)`)
	c.showsUnbilled("status", "items.quarantined acme 7")
	var status struct{ Subtitle string }
	c.run("status", "--json").json(&status)
	if !strings.Contains(status.Subtitle, "until somebody acts: 1 item.") {
		t.Errorf("the status says: %s", status.Subtitle)
	}
}
