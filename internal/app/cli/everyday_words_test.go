package cli

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/weir-relay/weir/machine"
)

// Errors hide the arguments that may be secrets. Lanes and times are none.
func TestErrorsShowLanesAndTimes(t *testing.T) {
	t.Parallel()
	c, _ := onDatabase(t)
	c.run("replay", "--lane", "stripe", "--since", "1h").wants(exitUsage, "lane stripe carries usage")
	c.run("pause", "stripee").wants(exitUsage, `the lane "stripee"`)
	c.run("retry", "stripe").wants(exitUsage, "--lane stripe")
	c.run("list", "--since", "2026-03-02T14:00:00Z", "--until=2026-03-01T14:00:00+01:00").
		wants(exitUsage, "since (2026-03-02T14:00:00Z) must be before until (2026-03-01T14:00:00+01:00)")
	c.run("list", "--since", "2026-03-01 25:00").wants(exitUsage, "2026-03-01 25:00")
	c.run("pause", "Xyzzy99plugh").wants(exitUsage).keeps("password", "Xyzzy99plugh")
}

func TestRejectedMessageFromDoctorToReplay(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey, "reject_statuses: [400]")
	s.refuseWith(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) })
	s.deliver("a/v1")
	s.refuseWith(nil)
	s.run("doctor", "--offline").wants(exitFindings, "fail  items: 1 item is rejected")
	s.run("doctor", "--offline", "--json").wants(exitFindings, `"bills"`)

	s.deliver("a/v2", "a/v3")
	s.confirm("fixed", "replace", "1").wants(exitOK)
	s.deliver()
	s.receives("a/v2", "a/v3", "a/v1")
	preview := s.run("replay", "--since", "1h").wants(exitOK).stdout
	if !regexp.MustCompile(`a/v1.*\n.*a/v2.*\n.*a/v3`).MatchString(preview) {
		t.Errorf("the preview isn't in the order of sending:\n%s", preview)
	}
	s.follows("weir replay --since 1h")
	s.deliver()
	s.receives("a/v1", "a/v2", "a/v3")
}

// A rejected message isn't called unbilled because an item for Stripe waits beside it.
func TestStatusTellsMessagesFromBills(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey, "reject_statuses: [400]")
	s.refuseWith(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) })
	s.deliver("a/v1")
	s.run("status").wants(exitOK, "Not delivered until somebody acts: 1 item.")

	configure(t, s.cli, `lanes: {stripe: {}, events: {type: webhook, webhook: {url: "https://hooks.invalid"}}}`)
	stage(t, s.db, "tokens", machine.Quarantined)
	s.run("status").wants(exitOK, "Not billed or delivered until somebody acts: 2 items.")
}

func TestFindEventsOfAnOutboxTable(t *testing.T) {
	const table = `CREATE TABLE events (id serial PRIMARY KEY, tenant text, payload jsonb)`
	const entry = `{table: public.events, order_by: id, after_move: delete, items: {events: {tenant_key: tenant}}}`
	c, db, _ := withTables(t, table, nullLanes+"subscriptions: {theirs: "+entry+"}\n")
	db.Exec(t, `INSERT INTO events (tenant, payload) VALUES ('acme', '{"order": 4711}')`)
	confirmMigration(c, "its destination counts it twice")
	c.run("run", "--once").wants(exitOK)
	c.run("queue").wants(exitOK, "No item needs you.")
	c.run("list", "--subject", "4711").wants(exitOK, "--payload-has key=value")
	c.run("list", "--payload-has", "order=4711").wants(exitOK, "acme")

	db.Exec(t, `INSERT INTO events (tenant, payload) VALUES (NULL, '{"order": 4712}')`)
	c.run("run", "--once")
	for _, command := range []string{"list", "queue"} {
		c.run(command).wants(exitOK, "outbox table `public.events` aren't queued for sending yet", "weir subscriptions")
	}
}
