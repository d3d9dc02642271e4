package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// strand adds an item whose relay has died, and whose lease has expired.
func strand(t *testing.T, db *pgtest.DB, ref string) {
	t.Helper()
	policy := machine.DefaultPolicy()
	policy.Lease = -time.Minute
	ids := []int64{stage(t, db, ref, machine.Pending)}
	if _, err := machine.NewStore(db.Pool(), policy).Claim(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "dead"}, ids); err != nil {
		t.Fatal(err)
	}
}

// subjects runs a command that lists items, and returns their subject_refs.
func (c *cli) subjects(command string) string {
	c.t.Helper()
	var refs []string
	for line := range strings.Lines(c.run(strings.Fields(command + " --json")...).wants(exitOK).stdout) {
		var r machine.Record
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			c.t.Fatal(err)
		}
		refs = append(refs, r.SubjectRef)
	}
	return strings.Join(refs, " ")
}

func TestFiltersOfLinesSubjectsAndPayloads(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, mode, mapping_version, subject_ref, subject_kind, source, order_key, payload)
		VALUES ('t', 'test', '1', 'a',  'paid',   'orders', 'k1', '{"n": 9007199254740993, "of": {"plan": "pro", "seats": 2}}'),
		       ('t', 'test', '1', 'ab', 'failed', 'orders', 'k2', '{"n": 9007199254740992}'),
		       ('t', 'test', '1', 'c',  'paid',   'mail',   'k1', '{"of": {"plan": "pro"}}'),
		       ('t', 'test', '1', 'd',  'usage',  NULL,     NULL, '{}')`)
	for filter, want := range map[string]string{
		`--source orders`:                           "a ab",
		`--order-key k1`:                            "a c",
		`--source orders --order-key k1`:            "a",
		`--subject a`:                               "a",
		`--subject-kind paid`:                       "a c",
		`--payload-contains {"of":{"plan":"pro"}}`:  "a c",
		`--payload-contains {"n":9007199254740993}`: "a",
	} {
		if got := c.subjects("list --oldest-first " + filter); got != want {
			t.Errorf("%s: got %q, want %q", filter, got, want)
		}
		c.run(strings.Fields("hold "+filter)...).wants(exitOK, "Would hold "+arg(int64(len(strings.Fields(want))))+" item")
	}
	for _, text := range []string{"", "plan=pro", "{}", "null", `["pro"]`} {
		c.run("list", "--payload-contains", text).wants(exitUsage, "write a JSON object")
	}
}

func TestListExpired(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	strand(t, db, "first")
	stage(t, db, "waits", machine.Pending)
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, lease_token = lease_token + 1, lease_expires_at = now() + interval '1 day' WHERE id = $1`,
		stage(t, db, "being-sent", machine.Leased))
	strand(t, db, "second")
	if got := c.subjects("list --expired --oldest-first"); got != "first second" {
		t.Errorf("got %q", got)
	}
}

// The list has the items that gc then removes, also beyond its first page.
func TestGCListsWhatItRemoves(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	for _, state := range machine.States {
		stage(t, db, string(state), state)
	}
	const gc = "gc --keep 0s --force"
	for command, want := range map[string]string{"gc": "", gc: "confirmed", gc + " --include-accepted": "accepted confirmed"} {
		if got := c.subjects(command + " --list"); got != want {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
		SELECT 'many', g::text, 'test', '1', '{}', 'wrong' FROM generate_series(1, 1005) g`)
	c.confirm("why", "abandon", "--tenant", "many").wants(exitOK)
	want := "confirmed"
	for i := range int64(1005) {
		want += " " + arg(i+1)
	}
	if got := c.subjects(gc + " --list"); got != want {
		t.Errorf("got %q", got)
	}
	c.run("gc", "--list", "--yes").wants(exitUsage, "either")
	c.yes(strings.Fields(gc)...).wants(exitOK, "Removed 1,006 items")
}

// An operator's machine reaches the database, and often no relay.
func TestStatusNamesStandstillsWithoutARelay(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
	stage(t, db, "waits", machine.Pending)
	stage(t, db, "refused", machine.Rejected)
	if out := c.run("status").wants(exitOK).stdout; strings.Contains(out, "is blocked") || strings.Contains(out, "which no relay runs") {
		t.Errorf("nothing stands still:\n%s", out)
	}
	const halted = "Lane `stripe` is blocked by item 2"
	c.run("status", "--set", "lanes.stripe.order=stop_the_line").wants(exitOK, halted)
	db.Exec(t, `SELECT weir.enqueue('t', 'r', 'test', '1', '{}', exporter => e) FROM unnest('{stirpe,mail}'::text[]) e`)
	db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
		VALUES ('far', '1', now(), now() + interval '1 day', '{"stripe": {"order": "stop_the_line"}, "mail": {}}')`)
	if out := c.run("status").wants(exitOK, halted, "addressed to lane `stirpe`").stdout; strings.Count(out, "which no relay runs") != 1 {
		t.Errorf("a relay has lane mail:\n%s", out)
	}
}
