package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// After the guide's flush and its wait, a cancellation bills all usage, although Stripe's sums lag by a minute.
func TestGuideCancelsAfterAFlush(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	page := repository + "/docs/billing/customers.md"
	minutes := regexp.MustCompile(`wait (\d+) minutes before an immediate change`).FindStringSubmatch(textOf(page))
	if minutes == nil {
		t.Fatal("the guide doesn't say how long to wait")
	}
	s := newReader(t).open()
	s.follow(block{language: "yaml", text: "usage: {meters: {tokens: {}}}\n"})
	s.run(`export WEIR_DATABASE_URL=postgres://localhost/app WEIR_REPLICATION_ENABLED=false
		export WEIR_STRIPE_KEY=sk_test_weir WEIR_STRIPE_URL=http://127.0.0.1:12111
		stripe() { curl -fsS --retry 60 --retry-delay 1 --retry-connrefused -u sk_test_weir: "$WEIR_STRIPE_URL$1" "${@:2}"; }
		weir sandbox --meter tokens --subscribe cus_Q1 --processing-delay 1m &
		weir migrate up`)
	subscription := regexp.MustCompile(`sub_\w+`).FindString(s.run(`stripe /v1/subscriptions`))
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('acme', 'stripe', 'cus_Q1')`)
	s.run(`weir run &`)
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at)
	              VALUES ('acme', 'tokens', 4000, now() - interval '2 minutes'), ('acme', 'tokens', 10, now())`)

	s.follow(blocks(t, page, "## Before you cancel or change a subscription")[0])
	pgtest.Eventually(t, time.Minute, func() bool {
		sent, err := fetch.Value[bool](t.Context(), s.db.Pool(), "check", `SELECT NOT bool_or(open) FROM weir.deliveries`)
		return err == nil && sent
	})
	s.run(`stripe /_sandbox/clock -d '{"advance": "` + minutes[1] + `m"}'`)
	s.run(`stripe '/v1/subscriptions/` + subscription + `?invoice_now=true' -X DELETE`)

	invoices := strings.ReplaceAll(s.run(`stripe '/v1/invoices?customer=cus_Q1'`), " ", "")
	if !strings.Contains(invoices, `"quantity":4010`) {
		t.Errorf("no invoice has the 4,010 tokens:\n%s", invoices)
	}
}
