package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/subscription"
	olditems "github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const completionsTable = `
CREATE TABLE public.outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer text DEFAULT 'cus_a', input int, output int,
    created_at timestamptz DEFAULT clock_timestamp())`

// billsColumns returns settings in which each of these columns becomes an item. more has further settings of the entry.
func billsColumns(more string, columns ...string) string {
	settings := `
replication: {enabled: false}
subscriptions:
  outbox:
    table: public.outbox
    order_by: id
    order_key: customer
    after_move: delete
    interval: 50ms
    ` + more + `
    items:
`
	for _, column := range columns {
		settings += fmt.Sprintf(`      %[1]s:
        lane: stripe
        mode: test
        payload: jsonb_build_object('customer', customer, 'meter', 'tokens', 'value', %[1]s, 'timestamp', created_at)
`, column)
	}
	return settings
}

// newOutboxPayer has applied the settings for a table whose rows bill cus_a.
func newOutboxPayer(t *testing.T, table, settings string) *subscribed {
	s := newMonthlyPayer(t, table, "{}\n")
	configure(t, s.cli, settings)
	confirmMigration(s.cli)
	return s
}

// complete inserts rows with 1 token of input and 100 of output.
func (s *subscribed) complete(rows int) {
	s.db.Exec(s.t, `INSERT INTO public.outbox (input, output) SELECT 1, 100 FROM generate_series(1, $1::int)`, rows)
}

// comesToHave waits for the result of a query.
func (s *subscribed) comesToHave(want, sql string) {
	s.t.Helper()
	pgtest.Eventually(s.t, time.Minute, func() bool { return valueOf(s.t, s.db.Pool(), sql) == want })
}

// stoppedSubscriptions returns the problems in weir status that say that a table's rows don't become items.
func (s *subscribed) stoppedSubscriptions() []problem.Case {
	var status struct{ Needs []problem.Case }
	s.run("status", "--json").json(&status)
	return slices.DeleteFunc(status.Needs, func(p problem.Case) bool { return p.Code != subscription.Failing.Code })
}

const (
	pendingRowsSQL = `SELECT count(*)::text FROM public.outbox`
	sentItemsSQL   = `SELECT count(*)::text FROM weir.items WHERE state IN ('accepted', 'confirmed')`
)

// A release adds an item, and nothing runs weir migrate up with it.
func TestItemThatIsNotAppliedYetIsInvoiced(t *testing.T) {
	pgtest.Long(t)
	s := newOutboxPayer(t, completionsTable, billsColumns("", "input"))
	configure(t, s.cli, billsColumns("", "input", "output"))
	s.complete(6)
	s.run("run", "--once").wants(exitFailed, "items.output", "weir migrate up")
	stop := s.relay()
	pgtest.Eventually(t, time.Minute, func() bool {
		found := s.stoppedSubscriptions()
		return len(found) == 1 && found[0].Pages() && strings.Contains(found[0].Text, "items.output")
	})
	s.has("6", pendingRowsSQL)

	s.run("migrate", "up").wants(exitOK)
	s.comesToHave("12", sentItemsSQL)
	pgtest.Eventually(t, time.Minute, func() bool { return len(s.stoppedSubscriptions()) == 0 })
	stop()
	s.invoicedAtTheMonthsEnd("a[{606}]")
}

// Each release is applied first, while the old relay goes on.
func TestRelayWithOlderSettingsLosesNothing(t *testing.T) {
	pgtest.Long(t)
	s := newOutboxPayer(t, completionsTable, billsColumns("", "input"))
	old := *s.cli
	old.env = slices.Clone(s.env)
	configure(t, s.cli, billsColumns("", "input", "output"))
	s.run("migrate", "up").wants(exitOK)
	stop := old.relay() // it is restarted during the deployment
	s.complete(2)
	s.comesToHave("4", sentItemsSQL)

	configure(t, s.cli, billsColumns("", "output"))
	confirmMigration(s.cli)
	s.complete(3)
	s.comesToHave("7", sentItemsSQL)
	if found := s.stoppedSubscriptions(); len(found) > 0 {
		t.Errorf("a false alarm: %v", found)
	}
	stop()
	s.invoicedAtTheMonthsEnd("a[{502}]")
}

// The items of last week are packed, and today's aren't. Then the sequence starts again. The packed keys fill
// a move's first batch, so no live item makes that batch compare its rows.
func TestNewEventsUnderPackedKeysAreInvoiced(t *testing.T) {
	pgtest.Long(t)
	s := newOutboxPayer(t, completionsTable, billsColumns("", "output"))
	s.complete(201)
	s.db.Exec(t, `UPDATE public.outbox SET created_at = created_at - interval '7 days' WHERE id <= 200`)
	s.run("run", "--once").wants(exitOK)
	olditems.Backdate(t, s.db.Pool(), `(o.payload ->> 'timestamp')::timestamptz`)
	s.db.Exec(t, `SET LOCAL session_replication_role = replica;
		UPDATE weir.deliveries d SET first_attempt_at = o.inserted_at, accepted_at = o.inserted_at FROM weir.outbox o WHERE o.id = d.id`)
	if n := olditems.Pack(t, s.db.Pool()); n != 200 {
		t.Fatalf("packed %d items, want 200", n)
	}

	s.db.Exec(t, `TRUNCATE public.outbox RESTART IDENTITY`)
	s.complete(202)
	s.run("run", "--once")
	s.has("202", pendingRowsSQL)
	s.run("subscriptions").wants(exitFindings, "key_version: 2")

	configure(t, s.cli, billsColumns("key_version: 2", "output"))
	s.run("migrate", "up").wants(exitOK)
	s.run("run", "--once").wants(exitOK)
	s.invoicedAtTheMonthsEnd("a[{40300}]")
}

// Prisma's column has no zone. Read as UTC, Tokyo's present time would lie in the future, which Stripe refuses.
func TestTimesWithoutAZoneAreInvoiced(t *testing.T) {
	table := completionsTable + `;
ALTER TABLE public.outbox ALTER created_at TYPE timestamp(3), ALTER created_at SET DEFAULT now() AT TIME ZONE 'Asia/Tokyo'`
	s := newOutboxPayer(t, table, billsColumns("time_zone: Asia/Tokyo", "output"))
	s.complete(4)
	s.run("run", "--once").wants(exitOK)
	s.invoicedAtTheMonthsEnd("a[{400}]")
}

// A deployment's migration has the relays' settings, but not the files with their secrets.
func TestMigrationOpensNoSecretOfALane(t *testing.T) {
	c, _, _ := withTables(t, completionsTable, billsColumns("", "output")+`
lanes: {stripe: {stripe: {key_file: /nonexistent/key, webhook_secret_file: /nonexistent/webhook}}}
usage:
  meters: {tokens: {}}
  ingest: {listen: "127.0.0.1:1", token_file: /nonexistent/token}
`)
	confirmMigration(c)
	c.run("migrate", "roles", "--sql").wants(exitOK)
}
