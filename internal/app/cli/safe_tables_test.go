package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
)

// newMonthlyPayer has cus_a, whose monthly subscription to tokens began twelve days ago.
func newMonthlyPayer(t *testing.T, tables, settings string) *subscribed {
	return newPayerSince(t, 12, tables, settings)
}

func newPayerSince(t *testing.T, days int, tables, settings string) *subscribed {
	t.Parallel()
	c, db := onDatabase(t)
	s := &subscribed{cli: c, db: db, zero: time.Now().AddDate(0, 0, -days).Truncate(time.Hour)}
	s.sandbox = sandbox.New(sandbox.Config{
		Start:  s.zero,
		Meters: []sandbox.Meter{{EventName: "tokens"}},
		Keys:   []sandbox.Key{{Secret: "sk_test_admin"}},
	})
	server := httptest.NewServer(s.sandbox.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.sandbox.Close)
	c.env = append(c.env, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_test_admin")
	configure(t, c, settings)
	db.Exec(t, tables)
	c.run("migrate", "up").wants(exitOK)

	price := s.ask(0, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p"+
		"&recurring[interval]=month&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	s.ask(0, http.MethodPost, "/v1/subscriptions", "customer=cus_a&items[0][price]="+price.ID)
	s.sandbox.SetTime(time.Now().Add(time.Minute))
	return s
}

func (s *subscribed) invoicedAtTheMonthsEnd(want string) {
	s.t.Helper()
	s.sandbox.Advance(20 * 24 * time.Hour)
	s.invoiced(want)
}

// The rows are restored when their usage has long been removed. A device uploads 50 rows of the same minutes meanwhile.
func TestRestoredRowsAreInvoicedOnce(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, `CREATE TABLE calls (id int PRIMARY KEY, tokens int, account text, at timestamptz)`, `
usage:
  meters: {tokens: {}}
  tables: {calls: {tenant: account, at: at, meters: {tokens: {}}}}
`)
	s.db.Exec(t, `INSERT INTO calls SELECT i, 10, 'cus_a', now() - interval '10 days' + i * interval '10 s' FROM generate_series(1, 300) i`)
	s.run("run", "--once", "--flush").wants(exitOK)
	s.run("run", "--once").wants(exitOK)
	s.db.Exec(t, `TRUNCATE weir.usage_default; -- as usage.keep does
		INSERT INTO weir.usage_partitions (name, lo, hi, newest, meters, emptied_at) VALUES ('old', '1', '2', now(), '{}', now())`)
	s.db.Exec(t, `CREATE TABLE backup AS TABLE calls; DELETE FROM calls`)

	s.db.Exec(t, `INSERT INTO calls TABLE backup`)
	s.db.Exec(t, `INSERT INTO calls SELECT -id, 10, account, at + '1 s' FROM backup WHERE id <= 50`)
	s.run("run", "--once", "--flush").wants(exitOK)
	s.run("usage", "repeats").wants(exitOK, "calls")
	s.has("", `SELECT concat(string_agg(DISTINCT concat_ws(' ', reason, usage ->> 'cause'), ', ')) FROM weir.waiting_usage`)
	s.invoicedAtTheMonthsEnd("a[{3500}]")
}

// Each way in has the same default, so a deployment that changes the way bills no repeat.
func TestRepeatWithoutAMappingVersionIsInvoicedOnce(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, `SELECT`, "{}\n")
	payload := `{"customer": "cus_a", "meter": "tokens", "value": "1734", "timestamp": "` + time.Now().UTC().Format(time.RFC3339) + `"}`
	for _, sql := range []string{
		`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('a', 'r', 'test', '1', $1)`,
		`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('a', 'r', 'test', $1) ON CONFLICT DO NOTHING`,
		`SELECT weir.enqueue('a', 'r', 'test', payload => $1)`,
	} {
		s.db.Exec(t, sql, payload)
	}
	must(pgx.BeginFunc(t.Context(), s.db.Pool(), func(tx pgx.Tx) error {
		_, err := outbox.Enqueue(t.Context(), tx, outbox.Item{TenantKey: "a", SubjectRef: "r", Mode: "test", Payload: json.RawMessage(payload)})
		return err
	}))
	s.stdin = `{"tenant_key": "a", "subject_ref": "r", "mode": "test", "payload": ` + payload + `}`
	s.run("enqueue", "-").wants(exitOK)
	s.run("run", "--once").wants(exitOK, "accepted=1")
	s.invoicedAtTheMonthsEnd("a[{1734}]")
}

func TestRowsOfARenamedKindWaitAndArrive(t *testing.T) {
	var received atomic.Int64
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { received.Add(1) }))
	t.Cleanup(receiver.Close)
	table := blocks(t, repository+ownOutboxPage, "## A table for high volume")[0].text
	c, db, edit := withTables(t, table, `
lanes: {events: {type: webhook, webhook: {url: '`+receiver.URL+`', networks: [127.0.0.0/8]}}}
subscriptions:
  outbox: {table: public.outbox, order_by: id, order_key: tenant, after_move: delete, items: {events: {where: kind = 'paid'}}}`)
	c.env = slices.DeleteFunc(c.env, func(v string) bool { return strings.HasPrefix(v, "WEIR_STRIPE_") })
	confirmMigration(c, "left pending and unsent")
	db.Exec(t, `INSERT INTO outbox (tenant, kind, payload) SELECT 't' || i % 3, 'invoice.paid', '{}' FROM generate_series(1, 30) i`)
	c.run("run", "--once")
	finds(t, db, `SELECT count(*)::text FROM outbox`, "30")
	c.run("subscriptions").wants(exitFindings, "meets no item's where")

	edit("'paid'", "'invoice.paid'")
	confirmMigration(c, "gets 30 of them")
	c.run("run", "--once").wants(exitOK)
	if got := received.Load(); got != 30 {
		t.Errorf("the receiver has %d rows, want 30", got)
	}
}
