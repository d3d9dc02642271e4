package cli

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// These record an event of the value %[1]d.
const (
	asOutboxRow = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		VALUES ('acme', gen_random_uuid(), 'test',
		        jsonb_build_object('customer', 'cus_a', 'meter', 'tokens', 'value', '%[1]d', 'timestamp', now()));`
	asRawUsage = `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_a', 'tokens', %[1]d);`
	asTableRow = `INSERT INTO calls (tokens) VALUES (%[1]d);`
)

const (
	twoWaysTable   = `CREATE TABLE calls (id serial PRIMARY KEY, tokens int, account text DEFAULT 'cus_a', at timestamptz DEFAULT now())`
	twoWaysMeter   = "usage:\n  " + readmeMeters + "\n"
	twoWaysFollows = twoWaysMeter + "  tables: {calls: {tenant: account, at: at, meters: {tokens: {}}}}\n"
)

// events records the values from first to last, each in a transaction for each of the statements.
func (s *subscribed) events(first, last int, statements ...string) {
	for value := first; value <= last; value++ {
		for _, sql := range statements {
			s.db.Exec(s.t, fmt.Sprintf(sql, value))
		}
	}
}

// answerTwoWays runs the command that weir doctor advises for an answer.
func (s *subscribed) answerTwoWays(events string) *result {
	s.t.Helper()
	command := "usage settle --why two_ways --meter tokens --events " + events
	s.run("doctor").wants(exitFindings, "--events "+events)
	if status := s.run("status").wants(exitOK).stdout; !strings.Contains(strings.Join(strings.Fields(status), " "), command) {
		s.t.Fatalf("weir status lacks %q: %s", command, status)
	}
	return s.yes(append(strings.Fields(command), "--reason", "read the code")...).wants(exitOK)
}

func (s *subscribed) sendsAllWithoutAQuestion(invoice string) {
	s.t.Helper()
	s.run("run", "--once", "--flush").wants(exitOK)
	s.has("0", `SELECT count(*)::text FROM weir.two_ways WHERE since IS NOT NULL`)
	s.has("0", `SELECT count(*)::text FROM weir.windows WHERE held IS NOT NULL`)
	s.invoicedAtTheMonthsEnd(invoice)
}

// The events 100 to 129 take both ways. One before them takes only the old way, and one after them only the new one.
func TestEventsThatTakeTwoWaysAreInvoicedOnce(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct{ settings, old, new string }{
		"outbox rows to raw usage": {twoWaysMeter, asOutboxRow, asRawUsage},
		"outbox rows to a table":   {twoWaysFollows, asOutboxRow, asTableRow},
		"raw usage to a table":     {twoWaysFollows, asRawUsage, asTableRow},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMonthlyPayer(t, twoWaysTable, c.settings)
			s.events(100, 100, c.old)
			s.run("run", "--once", "--flush").wants(exitOK)
			s.events(100, 129, c.old+c.new)
			s.run("run", "--once")
			sent := "cus_a 3535"
			if c.old == asRawUsage {
				sent = "cus_a 100"
			}
			s.has(sent, sentSQL)
			s.run("usage", "write-off", "--held", "two_ways").wants(exitFailed, "no held usage matches")

			s.events(100, 100, c.new)
			s.run("run", "--once", "--flush")
			s.has(sent, sentSQL)
			s.answerTwoWays("same").wants(exitOK, "3435")
			s.run("usage", "settle", "--why", "two_ways", "--meter", "tokens", "--events", "same").wants(exitUsage, `"tokens" isn't held`)
			s.sendsAllWithoutAQuestion("a[{3635}]")
		})
	}
}

// The guide's outbox row and its raw usage are of the tenant acme, whose customer is another name.
func TestMovingToAnotherWayAsWritten(t *testing.T) {
	guide := repository + "/docs/guide/2-ways-in.md"
	s := newMonthlyPayer(t, `CREATE TABLE accounts AS SELECT text 'acme' AS id, text 'cus_a' AS stripe_customer_id`, "usage: {}\n")
	s.db.Exec(t, strings.Replace(dated(blocks(t, guide, "## An outbox row")[0].text), "cus_Q1", "cus_a", 1))
	s.run("run", "--once").wants(exitOK)
	for _, step := range blocks(t, guide, "## Moving to another way") {
		switch step.language {
		case "yaml":
			configure(t, s.cli, step.text)
		case "sh":
			s.run(strings.Fields(step.text)[1:]...).wants(exitOK)
			s.run("run", "--once").wants(exitOK) // a relay starts
		default:
			s.db.Exec(t, step.text)
		}
	}
	s.sendsAllWithoutAQuestion("a[{3468}]")
}

// It takes a dozen events to tell, so the first ones are sent twice.
func TestCopiesInTransactionsOfTheirOwnAreTakenBack(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, twoWaysTable, twoWaysMeter)
	s.events(100, 104, asOutboxRow, asRawUsage)
	s.run("run", "--once", "--flush").wants(exitOK)
	s.has("cus_a 1020", sentSQL)
	s.events(105, 129, asOutboxRow, asRawUsage)
	s.run("run", "--once", "--flush")
	s.has("cus_a 3945", sentSQL)
	s.answerTwoWays("same")
	s.sendsAllWithoutAQuestion("a[{3435}]")
}

func TestTwoWaysThatGoOnAfterTheAnswerAreHeldAgain(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, twoWaysTable, twoWaysFollows)
	s.events(100, 109, asRawUsage+asTableRow)
	s.run("run", "--once")
	s.answerTwoWays("same")
	s.events(110, 129, asRawUsage+asTableRow)
	s.run("run", "--once", "--flush")
	s.has("", sentSQL)
	s.answerTwoWays("same")
	s.sendsAllWithoutAQuestion("a[{3435}]")
}

func TestOneAnswerBillsDifferentEventsInTwoWays(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, twoWaysTable, twoWaysMeter)
	s.events(100, 109, asOutboxRow+asRawUsage)
	s.run("run", "--once")
	s.answerTwoWays("different")
	s.events(110, 129, asOutboxRow+asRawUsage)
	s.sendsAllWithoutAQuestion("a[{6870}]")
}

// Old and new instances take turns, and all events have the same value. A rollback and a person's row follow.
func TestRollingDeploymentToAnotherWayNeedsNobody(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, twoWaysTable, twoWaysMeter)
	s.events(1, 20, asOutboxRow)
	s.events(1, 20, asRawUsage)
	s.run("run", "--once").wants(exitOK)
	for range 30 {
		s.events(10, 10, asOutboxRow, asRawUsage)
	}
	s.run("run", "--once").wants(exitOK)
	s.events(1, 20, asOutboxRow)
	s.events(70, 70, asRawUsage, asOutboxRow)
	s.sendsAllWithoutAQuestion("a[{1370}]")
}

func TestTwoWaysInShadowModeNeedNobody(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, twoWaysTable, "usage: {meters: {tokens: {every: 30s, shadow: true}}}")
	s.events(100, 129, asOutboxRow+asRawUsage)
	s.sendsAllWithoutAQuestion("a[{3435}]")
}

// The meter counts rows, the tenant has an id of its own, and one transaction records more events than weir samples.
func TestLargeBatchInTwoWaysIsInvoicedOnce(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, twoWaysTable, "usage: {meters: {tokens: {aggregate: count}}}")
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('acme', 'stripe', 'cus_a')`)
	s.db.Exec(t, strings.Repeat(fmt.Sprintf(asOutboxRow, 1), 320)+
		`INSERT INTO weir.usage (tenant_key, meter, value) SELECT 'acme', 'tokens', generate_series(1, 320)`)
	s.run("run", "--once", "--flush")
	s.has("cus_a 320", sentSQL)
	s.answerTwoWays("same")
	s.sendsAllWithoutAQuestion("a[{320}]")
}

// One transaction records a batch in each way. weir samples only a part of each.
func TestOnlyEqualBatchesOfATransactionAreHeld(t *testing.T) {
	const (
		outboxRows = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
			SELECT 'acme', i, 'test', jsonb_build_object('customer', 'cus_a', 'meter', 'tokens', 'value', i, 'timestamp', now())
			  FROM generate_series(1, %d) i;`
		tableRows = `INSERT INTO calls (tokens) SELECT generate_series(1, %d);`
		rawUsage  = `INSERT INTO weir.usage (tenant_key, meter, value) SELECT 'cus_a', 'tokens', generate_series(%d, %d, -1);`
	)
	t.Run("other quantities", func(t *testing.T) {
		s := newMonthlyPayer(t, twoWaysTable, twoWaysMeter)
		s.db.Exec(t, fmt.Sprintf(outboxRows+rawUsage, 100, 1100, 1001))
		s.sendsAllWithoutAQuestion("a[{110100}]")
	})
	t.Run("other quantities in a table", func(t *testing.T) {
		s := newMonthlyPayer(t, twoWaysTable, twoWaysFollows)
		s.db.Exec(t, fmt.Sprintf(rawUsage+tableRows, 1200, 1001, 200))
		s.sendsAllWithoutAQuestion("a[{240200}]")
	})
	t.Run("the same quantities in a table", func(t *testing.T) {
		s := newMonthlyPayer(t, twoWaysTable, twoWaysFollows)
		s.db.Exec(t, fmt.Sprintf(rawUsage+tableRows, 200, 1, 200))
		s.run("run", "--once", "--flush")
		s.answerTwoWays("same")
		s.sendsAllWithoutAQuestion("a[{20100}]")
	})
	t.Run("the same quantities", func(t *testing.T) {
		s := newMonthlyPayer(t, twoWaysTable, twoWaysMeter)
		s.confirm("spares the test 2,000 calls", "hold", "--tenant", "acme").wants(exitOK)
		s.db.Exec(t, fmt.Sprintf(outboxRows+rawUsage, 2000, 2000, 1))
		s.run("run", "--once", "--flush")
		s.has("two_ways", `SELECT concat(string_agg(DISTINCT held, ' ')) FROM weir.windows`)
	})
}

func TestTwoWaysAreAnsweredInABrowser(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	var chromium browser.Browser
	t.Cleanup(chromium.Close)
	for verb, invoice := range map[string]string{"Bill once": "a[{1045}]", "Bill both": "a[{2090}]"} {
		t.Run(verb, func(t *testing.T) {
			s := newMonthlyPayer(t, twoWaysTable, twoWaysMeter)
			s.events(100, 109, asOutboxRow+asRawUsage)
			s.run("run", "--once")

			address := freeAddress(t)
			token := strings.Repeat("queue", 7)
			console := *s.cli
			console.env = append(slices.Clip(s.env), "WEIR_HTTP_CONSOLE_LISTEN="+address,
				"WEIR_HTTP_CONSOLE_USERS=ada operate "+token, "WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m")
			p := &atBrowser{Tab: chromium.Tab(t, "http://"+address+"/"), t: t}
			ctx, stop := context.WithCancel(t.Context())
			done := make(chan *result, 1)
			go func() { done <- console.runContext(ctx, "console") }()
			defer func() {
				stop()
				(<-done).wants(exitOK)
			}()
			comesToAnswer(t, "GET", "http://"+address+"/queue", "", http.StatusForbidden)

			p.Open("http://" + address + "/queue")
			p.Fill("Token", token)
			p.Click("Sign in")
			p.Wait("The same events seem to be recorded in two")
			if folder := os.Getenv("WEIR_TEST_SHOTS"); folder != "" {
				p.Screenshot(filepath.Join(folder, "two-ways.png"))
			}
			p.Click("Preview: " + strings.ToLower(verb))
			p.Wait("Nothing has changed yet", "1045")
			p.confirms(verb, "read the code", "Done.")
			s.sendsAllWithoutAQuestion(invoice)
		})
	}
}
