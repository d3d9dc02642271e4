package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/migrations"
	raw "github.com/weir-relay/weir/usage"
)

// staffed is a monthly payer's weir in which the application, the relay and the operator have only their own roles.
type staffed struct {
	*subscribed
	app             *pgx.Conn
	relay, operator *cli
}

func newStaffed(t *testing.T, settings string) *staffed {
	s := &staffed{subscribed: newMonthlyPayer(t, twoWaysTable, settings)}
	name := s.db.Name()
	roles, err := migrations.Grant(t.Context(), s.db.Pool(), migrations.Roles{
		Producer: name + "p", Relay: name + "r", Operator: name + "o", Reader: name + "l", Consumer: name + "c"})
	must(err)
	for _, role := range roles {
		t.Cleanup(func() {
			_, err := s.db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role.Name+`; DROP ROLE `+role.Name)
			must(err)
		})
	}
	login := func(role string) string {
		s.db.Exec(t, `ALTER ROLE `+role+` LOGIN PASSWORD 'secret'`)
		u, err := url.Parse(s.db.URL())
		must(err)
		u.User = url.UserPassword(role, "secret")
		return u.String()
	}
	as := func(role string) *cli {
		c := *s.cli
		c.env = override(slices.Clone(c.env), []string{"WEIR_DATABASE_URL=" + login(role), "WEIR_REPLICATION_ENABLED=false"})
		return &c
	}
	s.relay = as(name + "r")
	s.operator = as(name + "o")
	s.app, err = pgx.Connect(t.Context(), login(name+"p"))
	must(err)
	t.Cleanup(func() { s.app.Close(context.WithoutCancel(t.Context())) })
	return s
}

// commits runs statements in one transaction of the application.
func (s *staffed) commits(format string, args ...any) {
	s.t.Helper()
	if _, err := s.app.Exec(s.t.Context(), fmt.Sprintf(format, args...)); err != nil {
		s.t.Fatal(err)
	}
}

// startRelay runs a relay until the function that it returns is called.
func (s *staffed) startRelay(args ...string) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan *result, 1)
	go func() {
		done <- s.relay.runContext(ctx, append([]string{"run", "--set", "http.listen=off", "--set", "usage.interval=100ms"}, args...)...)
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		(<-done).wants(exitOK)
	})
	s.t.Cleanup(stop)
	awaitTrue(s.t, s.db, `SELECT FROM weir.relays, weir.meters`)
	return stop
}

func (s *staffed) sendsAll() {
	s.t.Helper()
	s.relay.run("run", "--once", "--flush").wants(exitOK)
}

// problem returns the case of a code that weir status shows the operator, or nil.
func (s *staffed) problem(code string) *problem.Case {
	s.t.Helper()
	var status struct{ Needs []problem.Case }
	s.operator.run("status", "--json").json(&status)
	if i := slices.IndexFunc(status.Needs, func(c problem.Case) bool { return c.Code == code }); i >= 0 {
		return &status.Needs[i]
	}
	return nil
}

// recordsEachWay records an event without a quantity in eight ways: with NULL as its value, or with none.
func (s *staffed) recordsEachWay(null bool) {
	column, value, argument, field, copied, inGo := "", "", "", "", "", ""
	if null {
		column, value = ", value", ", (SELECT sum(n) FROM generate_series(1, 0) n)"
		argument, field, copied, inGo = ", value => NULL", `, "value": null`, "\t\\N", raw.Null
	}
	ctx := s.t.Context()
	s.commits(`SELECT weir.record_usage('cus_a', 'tokens', key => 'a', event_id => 'a' %s)`, argument)
	s.commits(`SELECT weir.record_events('[{"n": 1, "tenant_key": "cus_a", "meter": "tokens", "key": "b" %s}]')`, field)
	s.commits(`INSERT INTO weir.new_usage (tenant_key, meter, key %s) VALUES ('cus_a', 'tokens', 'c' %s)`, column, value)
	s.commits(`INSERT INTO weir.usage (tenant_key, meter, key %s) VALUES ('cus_a', 'tokens', 'd' %s)`, column, value)
	_, err := s.app.PgConn().CopyFrom(ctx, strings.NewReader("cus_a\ttokens\te"+copied+"\n"),
		`COPY weir.usage (tenant_key, meter, key`+column+`) FROM STDIN`)
	must(err)
	must(pgx.BeginFunc(ctx, s.app, func(tx pgx.Tx) error {
		e := raw.Event{TenantKey: "cus_a", Meter: "tokens", Key: "f", Value: inGo}
		_, err := raw.Record(ctx, tx, e)
		must(err)
		e.Key = "g"
		_, err = raw.Copy(ctx, tx, slices.Values([]raw.Event{e}))
		return err
	}))

	address, token := freeAddress(s.t), strings.Repeat("0123456789abcdef", 2)
	s.relay.env = append(s.relay.env, "WEIR_USAGE_INGEST_TOKEN="+token)
	defer s.startRelay("--set", "usage.ingest.listen="+address)()
	event := `{"specversion": "1.0", "id": "h", "source": "s", "type": "tokens", "subject": "cus_a", "data": {"key": "h"` + field + `}}`
	comesToAnswer(s.t, http.MethodPost, "http://"+address+"/v1/events", event, http.StatusNoContent)
}

// Each story also has an event of 100, which a unique meter counts as one more key.
func TestNullIsInvoicedAsNothingByEachWay(t *testing.T) {
	for name, c := range map[string]struct {
		meter, invoice string
		null, noted    bool
	}{
		"sum":            {meter: "{every: 30s}", null: true, noted: true, invoice: "a[{100}]"},
		"omitted values": {meter: "{}", invoice: "a[{108}]"},
		"count":          {meter: "{aggregate: count}", null: true, invoice: "a[{9}]"},
		"unique":         {meter: "{aggregate: unique}", null: true, invoice: "a[{9}]"},
		"max":            {meter: "{aggregate: max, repeat: false}", null: true, noted: true, invoice: "a[{100}]"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStaffed(t, "usage: {meters: {tokens: "+c.meter+"}}")
			s.recordsEachWay(c.null)
			s.sendsAll()
			s.commits(`SELECT weir.record_usage('cus_a', 'tokens', 100, key => 'z')`)
			s.sendsAll()
			if note := s.problem("usage.null_values"); (note != nil) != c.noted {
				t.Errorf("want a note: %t, got %+v", c.noted, note)
			} else if c.noted {
				s.operator.run("status").wants(exitOK, "8 rows")
			}
			s.run("usage", "audit").wants(exitOK)
			s.invoicedAtTheMonthsEnd(c.invoice)
		})
	}
}

// A followed table passes over such a row, and an import reports its line.
func TestNullInATableOrAFileIsInvoicedAsNothing(t *testing.T) {
	s := newMonthlyPayer(t, twoWaysTable, twoWaysFollows)
	s.db.Exec(t, `INSERT INTO calls (tokens) VALUES (NULL), (100)`)
	at := time.Now().Add(-time.Minute).UTC().Format(time.RFC3339)
	csv := strings.ReplaceAll("tenant_key,meter,at,value\ncus_a,tokens,AT,\ncus_a,tokens,AT,NULL\ncus_a,tokens,AT,20\n", "AT", at)
	s.run("usage", "import", saved(t.TempDir(), "a.csv", csv), "--null", "NULL").wants(exitFindings)
	line := `{"tenant_key": "cus_a", "meter": "tokens", "at": "` + at + `", "value": null}`
	s.run("usage", "import", saved(t.TempDir(), "b.ndjson", line)).wants(exitFindings)
	s.sendsAllWithoutAQuestion("a[{120}]")
}

// A device uploads ten readings of 100 in one transaction, and then once more. One of them is nine days old.
func TestOldEventIsKeptAndInvoicedOnce(t *testing.T) {
	old := time.Now().AddDate(0, 0, -9).Truncate(time.Hour).Add(time.Minute).Format(time.RFC3339)
	const upload = `SELECT weir.record_usage('cus_a', 'tokens', 100, i::text, CASE WHEN i = 1 THEN timestamptz '%s' END)
		FROM generate_series(1, 10) i`
	for name, c := range map[string]struct {
		earlier string // the value and id of an event of the same time, whose id weir has forgotten
		answer  []string
		invoice string
	}{
		"nothing else in its hour": {invoice: "a[{1000}]"},
		"a new event":              {earlier: `5, 'other'`, answer: []string{"--tenant", "cus_a"}, invoice: "a[{1005}]"},
		"a repeat":                 {earlier: `100, '1'`, answer: []string{"--dismiss"}, invoice: "a[{1000}]"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStaffed(t, "usage: {meters: {tokens: {}}}")
			if c.earlier != "" {
				s.commits(`SELECT weir.record_usage('cus_a', 'tokens', %s, '%s')`, c.earlier, old)
			}
			s.sendsAll()
			s.db.Exec(t, `UPDATE weir.usage_memory SET since = now() - interval '7 days'; DELETE FROM weir.usage_events`)
			s.commits(upload, old)
			s.commits(upload, old)
			s.relay.run("run", "--once", "--flush")

			asked := s.problem("usage.forgotten")
			if (asked != nil) != (c.answer != nil) || asked != nil && (asked.Amount != "100" || asked.Tenant != "cus_a") {
				t.Fatalf("weir status has %+v", asked)
			}
			if asked != nil {
				settle := append([]string{"usage", "settle", "--why", "forgotten", "--reason", "asked the device"}, c.answer...)
				s.operator.yes(settle...).wants(exitOK)
				s.commits(upload, old)
				s.operator.run(settle...).wants(exitUsage)
			}
			s.sendsAll()
			s.invoicedAtTheMonthsEnd(c.invoice)
		})
	}
}

// previews returns the number of items of a preview, and its amount of usage without an item.
func (s *staffed) previews(args ...string) string {
	s.t.Helper()
	var p struct {
		Ready       int
		WithoutItem unbilled.Usage `json:"usage_without_item"`
	}
	s.operator.run(append(args, "--json")...).wants(exitOK).json(&p)
	shown := fmt.Sprint(p.Ready)
	for _, total := range p.WithoutItem.Totals() {
		shown += " and " + total.Quantity.Net()
	}
	return shown
}

// The steps of docs/guide/6-fixing.md. 100 tokens come before the hold, 1,000 during it, and 7 after the release.
func TestHeldTenantsUsageIsGivenUpInFull(t *testing.T) {
	const use = `SELECT weir.record_usage('cus_a', 'tokens', %d)`
	for name, c := range map[string]struct {
		meter    string
		released string // what the preview of the release shows
		abandons bool
		invoice  string
	}{
		"behind an early item": {meter: "{every: 30s}", released: "1 and 700", abandons: true, invoice: "a[{107}]"},
		"in an open window":    {meter: "{}", released: "1 and 700", abandons: true, invoice: "a[{107}]"},
		"only released":        {meter: "{every: 30s}", released: "1 and 700", invoice: "a[{1107}]"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStaffed(t, "usage: {meters: {tokens: "+c.meter+"}}")
			s.commits(use, 100)
			s.sendsAll()
			s.operator.confirm("disputed", "hold", "--tenant", "cus_a", "--lane", "stripe").wants(exitOK)
			s.commits(use, 300)
			s.relay.run("run", "--once", "--flush")
			s.commits(use, 500)
			s.relay.run("run", "--once")
			s.commits(use, 200) // which no relay has counted
			if got := s.previews("release", "--tenant", "cus_a"); got != c.released {
				t.Errorf("the release shows %s, want %s", got, c.released)
			}
			if c.abandons {
				stop := s.startRelay()
				s.operator.confirm("waived", "abandon", "--tenant", "cus_a").wants(exitOK)
				stop()
				if got := s.previews("release", "--tenant", "cus_a"); got != "0" {
					t.Errorf("after the abandonment, the release shows %s", got)
				}
			}
			s.operator.confirm("settled", "release", "--tenant", "cus_a").wants(exitOK)
			s.commits(use, 7)
			s.sendsAll()
			s.invoicedAtTheMonthsEnd(c.invoice)
		})
	}
}

// Without a relay, the preview names the usage, and the next run makes its item. A tenant that isn't held keeps its own.
func TestHeldUsageIsGivenUpBetweenScheduledRuns(t *testing.T) {
	s := newStaffed(t, "usage: {meters: {tokens: {}}}")
	s.commits(`SELECT weir.record_usage('cus_a', 'tokens', 900)`)
	s.relay.run("run", "--once").wants(exitOK)
	if got := s.previews("abandon", "--tenant", "cus_a"); got != "0" {
		t.Errorf("without a hold, the preview shows %s", got)
	}
	s.has("0", `SELECT count(*)::text FROM weir.flushes WHERE edge IS NULL`)

	s.operator.confirm("disputed", "hold", "--tenant", "cus_a").wants(exitOK)
	if got := s.previews("abandon", "--tenant", "cus_a"); got != "0 and 900" {
		t.Errorf("without a relay, the preview shows %s", got)
	}
	s.relay.run("run", "--once")
	if got := s.previews("abandon", "--tenant", "cus_a"); got != "1" {
		t.Errorf("after a run, the preview shows %s", got)
	}
	s.operator.confirm("waived", "abandon", "--tenant", "cus_a").wants(exitOK)
	s.operator.confirm("settled", "release", "--tenant", "cus_a").wants(exitOK)
	s.commits(`SELECT weir.record_usage('cus_a', 'tokens', 7)`)
	s.sendsAll()
	s.invoicedAtTheMonthsEnd("a[{7}]")
}
