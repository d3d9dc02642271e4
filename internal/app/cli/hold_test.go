package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	lab "github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/machine"
)

const enqueueFor = `
INSERT INTO weir.outbox (tenant_key, exporter, subject_ref, mode, mapping_version, payload)
VALUES ($1, $2, gen_random_uuid(), 'test', '1', jsonb_build_object('customer', $1::text, 'meter', 'tokens', 'value', '5', 'timestamp', now()))
RETURNING id`

func TestStandingHold(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	enqueue := func(tenant, lane string) (id int64) {
		must(db.Pool().QueryRow(t.Context(), enqueueFor, tenant, lane).Scan(&id))
		return id
	}
	are := func(want machine.State, ids ...int64) {
		t.Helper()
		for _, id := range ids {
			if got := stateOf(t, db, id); got != want {
				t.Errorf("item %d is %s, want %s", id, got, want)
			}
		}
	}
	shown := c.run("hold", "--tenant", "acme", "--lane", "stripe").wants(exitOK, "hold tenant acme in lane stripe from now on")
	if strings.Contains(shown.stdout, "may hold nothing") {
		t.Errorf("a warning about a lane that exists:\n%s", shown.stdout)
	}
	unseen := enqueue("acme", "stripe")
	c.run("hold", "--yes", "--token", tokenIn(shown.stdout), "--reason", "disputed").wants(exitOK, "Later items are held too", "1 later item")
	later := enqueue("acme", "stripe")
	are(machine.Quarantined, unseen, later)
	are(machine.Pending, enqueue("acme", "mail"), enqueue("other", "stripe"))
	c.run("show", arg(later)).wants(exitOK, "held: disputed")

	c.run("requeue", "--tenant", "acme").wants(exitFindings, "is on hold", "weir release --tenant acme", "all of these items are left out")
	c.run("release", arg(unseen)).wants(exitOK, "stays. To end it")
	c.confirm("this one is right", "release", arg(unseen)).wants(exitOK, "1 item moved")
	are(machine.Quarantined, enqueue("acme", "stripe"))

	// The release waits for a producer whose item the hold has caught, and stops no other.
	shown = c.run("release", "--tenant", "acme").wants(exitOK, "Yes: the hold on", "(disputed).", "Would release 2 items, and end the standing hold")
	producer, err := db.Pool().Begin(t.Context())
	must(err)
	var open int64
	must(producer.QueryRow(t.Context(), enqueueFor, "acme", "stripe").Scan(&open))
	released := make(chan *result)
	go func() { released <- c.run("release", "--yes", "--token", tokenIn(shown.stdout), "--reason", "agreed") }()
	awaitTrue(t, db, `SELECT WHERE NOT EXISTS (SELECT FROM weir.holds)`)
	are(machine.Pending, enqueue("acme", "stripe"))
	must(producer.Commit(t.Context()))
	(<-released).wants(exitOK, "2 items moved", "has ended; moved 1 later item")
	are(machine.Pending, later, open, enqueue("acme", "stripe"))
	c.run("release").wants(exitOK, "Nothing to do")

	db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t_9', 'cus_9')`)
	c.run("hold", "--tenant", "cus_9").wants(exitOK, "also has usage under the tenant_key", "t_9")
	c.run("hold", "--tenant", "acme", "--lane", "strip").wants(exitOK, "no lane strip, so this may hold nothing")
	c.confirm("one item", "hold", "--tenant", "acme", "--limit", "1").wants(exitOK, "1 item moved")
	are(machine.Pending, enqueue("acme", "stripe"))
}

// A held tenant's raw usage is counted, but billed only after the release, also if the tenant moves meanwhile.
func TestStandingHoldMoves(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newTwoShards(t, pgtest.Migrated(t), pgtest.Migrated(t))
	relay, err := lab.Start(lab.Options{Program: os.Args[0], Config: s.config, Home: s.dir, Listen: s.listen, Log: io.Discard})
	must(err)
	defer relay.Kill() //nolint:errcheck // the test is over
	do := func(action, label string) {
		confirm := func() *result {
			shown := s.run(action, "--tenant", "cus_1", "--database", label).wants(exitOK)
			return s.run(action, "--database", label, "--yes", "--token", tokenIn(shown.stdout), "--reason", "dispute")
		}
		done := confirm()
		if strings.Contains(done.stderr, "the usage has no price") { // the relay learns once that the customer is free
			done = confirm()
		}
		done.wants(exitOK)
	}
	use := func(db *pgtest.DB, label string, value int) {
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_1', 'tokens', $1::int, $2::text::timestamptz)`, value, s.when)
		s.run("usage", "flush", "--tenant", "cus_1", "--database", label).wants(exitOK)
		awaitTrue(t, db, `SELECT FROM weir.deliveries WHERE quarantine_reason = 'held'`)
	}
	do("hold", "a")
	use(s.a, "a", 80)
	s.yes("usage", "move", "cus_1", "--database", "a", "--to", "b", "--reason", "rebalanced").wants(exitOK)
	use(s.b, "b", 40)
	s.billed(t, "")
	do("release", "a")
	do("release", "b")
	s.billed(t, "tokens 120")
}
