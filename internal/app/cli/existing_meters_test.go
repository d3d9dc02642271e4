package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestInitRefusesAMeterThatItCannotServe(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, textOf(repository+"/examples/saas/schema.sql"))
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{
		{EventName: "calls", Formula: sandbox.FormulaCount},
		{EventName: "daily", EventTimeWindow: sandbox.WindowDay},
		{EventName: "users", Formula: sandbox.FormulaLast},
		{EventName: "tokens"},
	}})
	file := saved(t.TempDir(), "weir.yaml", "")
	c.env = append(c.env, "WEIR_CONFIG="+file)
	for meter, advice := range map[string]string{"calls=1": "send an event for each row", "daily=input_tokens": "at a renewal", "users=1": "at a renewal"} {
		c.run("init", "--old-job=yes", "--apply", "--meter", meter).wants(exitFailed, "nothing was changed", advice, "cutover.md#your-stripe-meter")
	}
	if text := textOf(file); text != "" {
		t.Errorf("the settings are\n%s", text)
	}
	db.Exec(t, `DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM weir.followed_meters); END $$`)
	c.run("init", "--old-job=yes", "--apply", "--meter=tokens=input_tokens").wants(exitOK)
}

func TestInitNamesTheSettingForAMetersOwnKeys(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, textOf(repository+"/examples/saas/schema.sql"))
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens", ValueKey: "quantity"}}})
	dir := t.TempDir()
	c.env = append(c.env, "WEIR_CONFIG="+saved(dir, "weir.yaml", ""))
	command := []string{"init", "--old-job=no", "--apply", "--meter=tokens=input_tokens"}
	_, setting, _ := strings.Cut(c.run(command...).wants(exitFailed, "nothing was changed").stderr, "again: ")
	saved(dir, "weir.yaml", setting)
	c.run(command...).wants(exitOK)
	c.run("usage", "meters").wants(exitOK)
}

// cutoverPage returns the first match of a pattern in the page.
func cutoverPage(pattern string) string {
	return regexp.MustCompile(pattern).FindString(textOf(repository + "/docs/billing/cutover.md"))
}

func TestTableSubscriptionKeepsACountMeter(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "requests", Formula: sandbox.FormulaCount}}})
	steps := blocks(t, repository+"/examples/marks/README.md", "## From a table to its items")
	since := time.Now().Add(-time.Hour).Format(time.RFC3339)
	payload := strings.Replace(cutoverPage(`(?s)CASE WHEN.*?END`), "2026-03-02T09:00:00Z", since, 1)
	db.Exec(t, steps[0].text+strings.Replace(steps[1].text, " CONCURRENTLY", "", 1))
	view := regexp.MustCompile(`(?s)CASE WHEN.*?END`).ReplaceAllLiteralString(steps[2].text, payload)
	db.Exec(t, regexp.MustCompile(`GRANT .*`).ReplaceAllString(view, ""))
	configure(t, c, steps[3].text)
	db.Exec(t, `INSERT INTO orders (account, created_at) SELECT 'cus_A', now() - n * interval '25 minutes' FROM generate_series(0, 4) n`)
	c.run("run", "--once").wants(exitOK, "accepted=3")
	bills(t, stripe, "requests 3")
}

// sandboxReply has the fields that these tests need, of any of Stripe's objects.
type sandboxReply struct {
	ID           string
	Quantity     int
	Data         []sandboxReply
	Items, Lines *sandboxReply
}

func askSandbox(t *testing.T, s *sandbox.Sandbox, method, path, form string) (o sandboxReply) {
	t.Helper()
	r := httptest.NewRequest(method, path, strings.NewReader(form))
	r.SetBasicAuth("sk_test_weir", "")
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &o); err != nil || w.Code != http.StatusOK {
		t.Fatalf("%s: %s", path, w.Body)
	}
	return o
}

// With the page's steps, the invoices of a classic subscription have all usage once. Only time is the test's.
func TestMeterIsReplacedAtARenewal(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for aggregate, tt := range map[string]struct {
		old  sandbox.Meter
		job  string // what the job reports for the old period
		want string // the quantities of each invoice
	}{
		"sum":    {sandbox.Meter{EventTimeWindow: sandbox.WindowDay}, "sum(value)", "[[7] [24]]"},
		"unique": {sandbox.Meter{Formula: sandbox.FormulaLast}, "count(DISTINCT key)", "[[3] [2]]"},
	} {
		t.Run(aggregate, func(t *testing.T) {
			t.Parallel()
			hour := time.Now().UTC().Truncate(time.Hour).Add(-time.Hour)
			renewal := hour.Add(20 * time.Minute)
			c, db := onDatabase(t)
			tt.old.EventName = "tokens"
			s := withStripe(t, c, sandbox.Config{Start: renewal.Add(-24 * time.Hour), Meters: []sandbox.Meter{tt.old}})
			post := func(path, form string) sandboxReply { return askSandbox(t, s, http.MethodPost, path, form) }
			const price = "currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]="
			subscription := post("/v1/subscriptions", "billing_mode[type]=classic&customer=cus_A&items[0][price]="+post("/v1/prices", price+"mtr_test_tokens").ID)
			s.SetTime(hour.Add(-3 * time.Hour))

			settings := strings.Replace(cutoverPage(`tokens: \{shadow: true, event.*?\}`), "{", "{aggregate: "+aggregate+", ", 1)
			configure(t, c, "usage: {meters: {"+settings+"}}")
			var created []struct{ ID string }
			c.run("usage", "meters", "--apply", "--json").wants(exitOK).json(&created)
			c.run("run", "--once").wants(exitOK)
			db.Exec(t, strings.Replace(cutoverPage(`INSERT INTO weir.edges.*`), "2026-03-31T14:20:07Z", renewal.Format(time.RFC3339), 1))
			ahead := strings.Replace(cutoverPage(`usage cutover tokens --tenant .*`), "2026-03-31T14:00:00Z", hour.Add(4*time.Hour).Format(time.RFC3339), 1)
			confirm := pastable(c.run(strings.Fields(ahead)...).wants(exitOK).stdout)
			c.run(strings.Fields(confirm[len(confirm)-1])[1:]...).wants(exitOK)
			db.Exec(t, `UPDATE weir.cutovers SET decided_at = $1::timestamptz - interval '3 hours', at = CASE WHEN at > now() THEN $1 ELSE at END`, hour)

			s.SetTime(renewal.Add(-time.Minute))
			db.Exec(t, `
INSERT INTO weir.usage (tenant_key, meter, value, key, at)
SELECT 'cus_A', 'tokens', value, key, $1::timestamptz + minute * interval '1 minute'
  FROM (VALUES (1, 'ann', -50), (2, 'bob', -1), (4, 'cy', 10), (8, 'ann', 22), (16, 'dan', 25)) u (value, key, minute)`, hour)
			var reported int
			var latest time.Time
			must(db.Pool().QueryRow(t.Context(), `SELECT `+tt.job+`, max(at) FROM weir.usage WHERE at < $1`, renewal).Scan(&reported, &latest))
			post("/v1/billing/meter_events", fmt.Sprintf("event_name=tokens&payload[stripe_customer_id]=cus_A&payload[value]=%d&timestamp=%d", reported, latest.Unix()))

			s.SetTime(renewal) // as a subscription schedule does, which the sandbox lacks
			post("/v1/subscriptions/"+subscription.ID, "items[0][id]="+subscription.Items.Data[0].ID+"&items[0][price]="+post("/v1/prices", price+created[0].ID).ID)
			s.SetTime(time.Now())
			stop := (&metered{cli: c, db: db}).start()
			c.run("usage", "flush", "--tenant", "cus_A").wants(exitOK)
			stop()
			c.run("run", "--once").wants(exitOK)
			s.Advance(26 * time.Hour)
			var got [][]int
			for _, invoice := range slices.Backward(askSandbox(t, s, http.MethodGet, "/v1/invoices", "").Data[:2]) {
				var quantities []int
				for _, line := range invoice.Lines.Data {
					quantities = append(quantities, line.Quantity)
				}
				got = append(got, quantities)
			}
			if fmt.Sprint(got) != tt.want {
				t.Errorf("the invoices have %v, want %s", got, tt.want)
			}
			c.run("invoices", "--meter", "tokens_v2").wants(exitOK, "1 equal, 0 differ")
		})
	}
}

func TestHeldUsageNamesTheLaneOfTheTenantsRow(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "calls"}}}, "")
	configure(t, m.cli, `{lanes: {stripe: {}, eu: {type: "null"}}, usage: {interval: 10ms, meters: {calls: {customers: table, grace: 1ms}}}}`)
	m.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('cus_1', 'eu', 'cus_E')`)
	m.start()
	m.rows("calls", 1)
	m.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at) VALUES ('other', 'calls', $1)`, m.hour)
	const noCustomer = "held on meter `calls`, so it isn't billed yet. The tenant has no customer"
	pgtest.Eventually(t, time.Minute, func() error {
		out := m.run("status").stdout
		if strings.Count(out, "names the lane eu") != 1 || strings.Count(out, noCustomer) != 1 {
			return fmt.Errorf("status says\n%s", out)
		}
		return nil
	})
}
