package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/feature/switching"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// reportTokens posts usage to Stripe, as a job that knows nothing of weir does.
func reportTokens(stripe, customer string, value int, at time.Time) error {
	form := url.Values{"event_name": {"tokens"}, "payload[stripe_customer_id]": {customer}, "payload[value]": {fmt.Sprint(value)}, "timestamp": {fmt.Sprint(at.Unix())}}
	request, err := http.NewRequest(http.MethodPost, stripe+"/v1/billing/meter_events", strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	request.SetBasicAuth("sk_test_weir", "")
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("stripe answers %s", response.Status)
	}
	return nil
}

// cronJob reports the rows that its query finds, and marks them.
func cronJob(ctx context.Context, db *pgtest.DB, stripe, query string) error {
	type request struct {
		ID      int64
		Account string
		Tokens  int
		At      time.Time
	}
	rows, _ := db.Pool().Query(ctx, query)
	found, err := pgx.CollectRows(rows, pgx.RowToStructByPos[request])
	for _, r := range found {
		if err == nil {
			err = reportTokens(stripe, r.Account, r.Tokens, r.At)
		}
		if err == nil {
			_, err = db.Pool().Exec(ctx, `UPDATE public.requests SET reported = true WHERE id = $1`, r.ID)
		}
	}
	return err
}

func (b *billing) stripeURL() string {
	for _, v := range b.env {
		if address, ok := strings.CutPrefix(v, "WEIR_STRIPE_URL="); ok {
			return address
		}
	}
	return ""
}

// The page works as it stands, while writers and the old job keep running: each invoice has every token once. Only time
// is the test's: it confirms each cutover ahead, and then moves it into the past, where the writers' clock is.
func TestCutoverPage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	page := blocks(t, repository+"/docs/billing/cutover.md", "")
	table, settings, setUp, query, compare, cutOver, back := page[0].text, page[1].text, page[2].text, page[3].text, page[4].text, page[6].text, page[7].text
	now := time.Now().UTC().Truncate(time.Hour)
	hour := func(n int) time.Time { return now.Add(time.Duration(n) * time.Hour) }
	customers := []string{"cus_A", "cus_B", "cus_C"}
	b := newBilling(t, sandbox.Config{Start: hour(-10)})
	b.subscribe(customers...)
	b.sandbox.SetTime(time.Now())
	b.env = append(b.env, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", settings), "WEIR_HTTP_LISTEN=off",
		"WEIR_RECONCILE_INTERVAL=1s", "WEIR_RECONCILE_REQUESTS_PER_HOUR=10000")
	s := newShell(t, b.env...)
	b.db.Exec(t, table)
	for line := range strings.Lines(setUp) {
		if command, beside := strings.CutSuffix(line, " &\n"); beside {
			s.serve("exec " + command)
		} else {
			s.paste(line)
		}
	}
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(b.run("usage", "cutover").stdout, "weir only counts") })
	b.db.Exec(t, `UPDATE weir.cutovers SET decided_at = $1`, hour(-8))

	// work has a writer for each customer fill some hours, while the job runs again and again.
	work := func(from, to int) {
		t.Helper()
		var writers, job sync.WaitGroup
		var done atomic.Bool
		for i, customer := range customers {
			writers.Go(func() {
				for at := hour(from); at.Before(hour(to)); at = at.Add(10 * time.Minute) {
					_, err := b.db.Pool().Exec(t.Context(), `
INSERT INTO public.requests (account, tokens, created_at) VALUES ($1, $2, $3), ($1, 7, $3::timestamptz + '599.9 seconds')`, customer, 100*i+at.Minute()+1, at)
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		job.Go(func() {
			for last := false; !last; {
				last = done.Load()
				if err := cronJob(t.Context(), b.db, b.stripeURL(), query); err != nil {
					t.Error(err)
					return
				}
			}
		})
		writers.Wait()
		done.Store(true)
		job.Wait()
		for _, customer := range customers {
			b.run("usage", "flush", "--tenant", customer).wants(exitOK)
		}
	}
	confirm := func(command, written string, takesEffect time.Time) {
		t.Helper()
		next := pastable(s.paste(strings.Replace(command, written, hour(3).Format(time.RFC3339), 1)))
		if len(next) == 0 {
			t.Fatalf("%s prints no command", command)
		}
		s.paste(next[len(next)-1])
		b.db.Exec(t, `UPDATE weir.cutovers SET at = $1 WHERE at > now()`, takesEffect)
	}

	work(-8, -6)
	b.run("usage", "status").wants(exitOK, "doesn't bill that usage for any tenant")
	if out := s.paste(compare); !strings.Contains(out, "equal in 6 of 6 hours") {
		t.Errorf("%s:\n%s", compare, out)
	}
	b.db.Exec(t, `INSERT INTO public.requests (account, tokens, created_at, reported) VALUES ('cus_B', 1000, $1, true)`, hour(-7)) // the job has lost it
	b.run("usage", "flush", "--tenant", "cus_B").wants(exitOK)
	b.run(strings.Fields(compare)[1:]...).wants(exitFindings, "the other job has reported 1000 less", "5 of 6 hours")
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(b.run("doctor").stdout, "weir's count differs") })
	b.db.Exec(t, `DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM weir.outbox); END $$; UPDATE public.requests SET reported = false WHERE tokens = 1000`)

	confirm(cutOver, "2026-03-02T09:00:00Z", hour(-5))
	work(-6, -4)
	confirm(back, "2026-03-03T09:00:00Z", hour(-3))
	work(-4, -2)
	b.db.Exec(t, `INSERT INTO public.requests (account, tokens, created_at) VALUES ('cus_A', 5000, $1), ('cus_A', 30000, $2)`, hour(-8), hour(-5))
	work(0, 0)
	pgtest.Eventually(t, time.Minute, func() (confirmed bool) {
		must(b.db.Pool().QueryRow(t.Context(), `SELECT bool_and(state = 'confirmed') FROM weir.items`).Scan(&confirmed))
		return confirmed
	})
	var found switching.Reporters
	b.run("usage", "compare", "--json").wants(exitOK).json(&found)
	if len(found.Late) == 0 || found.Late[0].Amount != "5000" || found.Lanes[0].Series[0].Watched != 2 {
		t.Errorf("got %+v, %+v", found.Late, found.Lanes[0].Series)
	}
	b.run("usage", "audit").wants(exitOK)
	b.run("explain", "cus_A", "--meter", "tokns").wants(exitOK, "There is no meter tokns")
	b.run("doctor").wants(exitOK, "job may have missed it")

	b.sandbox.Advance(20 * time.Hour)
	var got struct{ Lanes []invoice.Report }
	b.run("invoices", "--json").wants(exitOK).json(&got)
	for _, l := range got.Lanes[0].Lines {
		var want string
		must(b.db.Pool().QueryRow(t.Context(), `SELECT sum(tokens)::text FROM public.requests WHERE account = $1`, l.Customer).Scan(&want))
		if l.Quantity.String() != want || l.Status != verdict.Equal {
			t.Errorf("want %s, got %+v", want, l)
		}
	}
	if len(got.Lanes[0].Lines) != len(customers) {
		t.Errorf("got the lines %+v", got.Lanes[0].Lines)
	}

	// A deploy brings back the job that doesn't ask.
	must(cronJob(t.Context(), b.db, b.stripeURL(), `SELECT id, account, tokens, created_at FROM public.requests WHERE NOT reported`))
	b.run("usage", "compare").wants(exitFindings, "ANOTHER JOB REPORTS AFTER THE CUTOVER")
	pgtest.Eventually(t, time.Minute, func() bool {
		out := b.run("doctor")
		return out.code == exitFindings && strings.Contains(out.stdout, "another job still reports")
	})

	// The other lane only has to exist for these.
	s = newShell(t, append(b.env, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", settings+`lanes: {stripe: {}, metronome: {type: "null"}}`))...)
	help := strings.ReplaceAll(b.run("usage", "cutover", "--help").stdout, "\\\n", "")
	b.db.Exec(t, regexp.MustCompile(`INSERT INTO weir.customers[^;]*`).FindString(help))
	confirm(regexp.MustCompile(`weir usage cutover .*--copy-to.*`).FindString(help), "2026-03-10T00:00:00Z", hour(-2))
	confirm(regexp.MustCompile(`weir usage cutover .*--to .*`).FindString(help), "2026-04-01T00:00:00Z", hour(-1))
	b.run("usage", "cutover").wants(exitOK, "lane stripe, as tokens; copied to lane metronome, as token_usage", "  lane metronome, as token_usage")
}

// A cutover covers all databases, is refused where it would bill wrongly, and is finished by repeating it.
func TestCutoverInSeveralDatabases(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	stripe, address := sharedAccount(t)
	config := saved(t.TempDir(), "weir.yaml", fmt.Sprintf(`
databases: {eu: {url: %q, poll: true}, us: {url: %q, poll: true}}
lanes: {stripe: {stripe: {key: sk_test_weir, url: %q}}}
usage: {meters: {tokens: {shadow: true}}}
reconcile: {interval: 1s, grace: 1ms}
http: {listen: 'off'}
`, eu.URL(), us.URL(), address))
	serves(t, config)
	c := newCLI(t, "WEIR_CONFIG="+config)
	now := time.Now().UTC().Truncate(time.Hour)
	hour := func(n int) string { return now.Add(time.Duration(n) * time.Hour).Format(time.RFC3339) }
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(c.run("usage", "cutover").stdout, "weir only counts") })
	for label, db := range map[string]*pgtest.DB{"eu": eu, "us": us} {
		db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', 'cus_1'), ('b', 'cus_1')`)
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('a', 'tokens', 1, $1), ('a', 'tokens', 10, $2)`, hour(-4), hour(-3))
		c.run("usage", "flush", "--tenant", "a", "--database", label).wants(exitOK)
	}
	must(reportTokens(address, "cus_1", 2, now.Add(-4*time.Hour)))
	c.run("usage", "compare", "--from", hour(-4)).wants(exitFindings, "reported 20 less", "1 of 2 hours")

	cutover := func(args ...string) []string { return append([]string{"usage", "cutover", "tokens"}, args...) }
	c.run(cutover("--at", now.Add(90*time.Minute).Format(time.RFC3339))...).wants(exitUsage, "full hour", hour(2))
	c.run(cutover("--at", hour(-800))...).wants(exitUsage, "30 days")
	c.run(cutover("--at", hour(3), "--tenant", "a")...).wants(exitUsage, "add --tenant for b")
	c.run(cutover("--at", hour(3), "--to", "nowhere")...).wants(exitUsage, "there is no lane")
	c.run(cutover("--at", hour(3), "--copy-to", "other")...).wants(exitUsage, "--copy-does-not-invoice")
	c.run("usage", "cutover", "tokns", "--at", hour(3)).wants(exitFailed, "doesn't know the meter tokns")
	c.run(cutover("--at", hour(-3))...).wants(exitOK, "1 window of tokens that us has already counted, with a total of 10", "in the past")
	var preview switching.Cutovers
	c.run(cutover("--at", hour(-3), "--json")...).json(&preview)
	yes := cutover("--at", hour(-3), "--yes", "--token", preview.Token, "--reason", "the job is off", "--actor", "ann")
	c.run(yes...).wants(exitFailed, "--may-bill-twice")
	yes = append(yes, "--may-bill-twice")

	us.Exec(t, `ALTER TABLE weir.acts ADD CONSTRAINT stop CHECK (false) NOT VALID`)
	c.run(yes...).wants(exitFailed, "database us", "repeat this command")
	c.run("usage", "cutover").wants(exitFindings, "Database us lacks", "weir usage cutover --spread")
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(c.run("doctor").stdout, "the cutovers in us differ") })
	us.Exec(t, `ALTER TABLE weir.acts DROP CONSTRAINT stop`)
	c.run(yes...).wants(exitOK, "The cutover is made")
	c.run(yes...).wants(exitOK, "nothing to do")
	pgtest.Eventually(t, time.Minute, func() bool { return stripe.Usage()[0].Value.String() == "22" })
	c.run("usage", "compare", "--from", hour(-4)).wants(exitOK, "1 of 1 hour")
	c.run(cutover("--at", hour(-3), "--back")...).wants(exitFailed, "has already sent usage of tokens up to "+hour(-2))

	us.Exec(t, `DELETE FROM weir.cutovers WHERE isfinite(at)`) // as a failover may
	c.run("usage", "cutover", "--spread", "--json").json(&preview)
	c.run("usage", "cutover", "--spread", "--yes", "--token", preview.Token, "--reason", "a failover", "--actor", "ann", "--may-bill-twice").wants(exitOK)
	c.run("usage", "cutover").wants(exitOK)

	back := cutover("--at", hour(5), "--back", "--reason", "a new job")
	c.run(cutover("--at", hour(5), "--back", "--json")...).json(&preview)
	old := append(slices.Clone(back), "--yes", "--token", preview.Token)
	c.run(old...).wants(exitOK, "The cutover is made")
	c.yes(cutover("--at", hour(5), "--reason", "called off")...).wants(exitOK, "The cutover is made")
	c.run(old...).wants(exitFailed, "nothing was done")
	c.yes(back...).wants(exitOK, "The cutover is made")
}

// A meter goes from Stripe to Metronome by way of a copy, and then to another job. Metronome's sums show what that job does.
func TestCutoverToMetronome(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	stripe, address := sharedAccount(t)
	api := metronome.New(metronome.Config{Aliases: []string{"acme"}, Metrics: []metronome.Metric{{
		Name: "Tokens", Aggregation: "SUM", Key: "value", EventTypes: metronome.Filter{In: []string{"token_usage"}},
	}}})
	server := httptest.NewServer(api)
	t.Cleanup(server.Close)
	config := func(meter string) *cli {
		return newCLI(t, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", fmt.Sprintf(`
database: {url: %q}
replication: {enabled: false}
lanes:
  stripe: {stripe: {key: sk_test_weir, url: %q}}
  metronome: {type: metronome, metronome: {token: %s, url: %q, mode: test}}
usage: {meters: {tokens: {grace: 1ms, %s}}}
reconcile: {grace: 1ms}
`, db.URL(), address, metronome.Token, server.URL, meter)))
	}
	c := config("")
	c.run("run", "--once").wants(exitOK)
	now := time.Now().UTC().Truncate(time.Hour)
	hour := func(n int) string { return now.Add(time.Duration(n) * time.Hour).Format(time.RFC3339) }
	cutOver := func(args ...string) {
		t.Helper()
		c.yes(append([]string{"usage", "cutover", "tokens", "--may-bill-twice", "--reason", "a test", "--actor", "ann"}, args...)...).wants(exitOK, "The cutover is made")
	}
	preview := func(args ...string) []string {
		return append([]string{"usage", "cutover", "tokens", "--at", hour(3)}, args...)
	}
	c.run(preview("--back", "--tenant", "cus_typo")...).wants(exitOK, "knows of no other job", "no usage of cus_typo")
	c.run(preview("--to", "metronome", "--event", "typo")...).wants(exitOK, "WARNING: lane metronome", "no billable metric matches events of the type typo")
	if out := c.run(preview("--to", "metronome", "--event", "token_usage")...).stdout; strings.Contains(out, "WARNING") {
		t.Errorf("a sound move has the preview\n%s", out)
	}
	cutOver("--at", hour(-5), "--copy-to", "metronome", "--copy-event", "token_usage", "--copy-does-not-invoice")
	cutOver("--at", hour(-4), "--to", "metronome", "--customers", "table")
	db.Exec(t, `INSERT INTO weir.customers VALUES ('cus_1', 'metronome', 'acme')`)
	c = config("lane: metronome, event: token_usage")
	c.run("run", "--once").wants(exitOK)
	c.run(preview("--back")...).wants(exitOK, "stops all billing", "use --to stripe instead")
	c.run(preview("--to", "stripe", "--event", "typo")...).wants(exitOK, "WARNING: lane stripe")
	cutOver("--at", hour(-3), "--back")
	for i, value := range []int{1, 2, 4, 8} {
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_1', 'tokens', $1, $2)`, value, hour(i-6))
	}
	pgtest.Eventually(t, time.Minute, func() bool {
		c.run("run", "--once").wants(exitOK)
		return len(api.Events()) == 2
	})
	sum := 0
	for _, e := range api.Events() {
		if e.CustomerID == "acme" && e.EventType == "token_usage" {
			sum += map[string]int{"2": 2, "4": 4}[fmt.Sprint(e.Properties["value"])]
		}
	}
	if billed := stripe.Usage()[0].Value.String(); billed != "3" || sum != 6 {
		t.Errorf("Stripe has %s, and Metronome %+v", billed, api.Events())
	}
	c.run("usage", "compare").wants(exitFindings, "acme", "the other job has reported 8 less", "another job has reported in 0 of 1 hour")
	for i, at := range []string{hour(-3), hour(-4)} {
		event := fmt.Sprintf(`[{"transaction_id": "job-%d", "customer_id": "acme", "event_type": "token_usage", "timestamp": %q, "properties": {"value": "8"}}]`, i, at)
		r := httptest.NewRequest(http.MethodPost, "/v1/ingest", strings.NewReader(event))
		r.Header.Set("Authorization", "Bearer "+metronome.Token)
		r.Header.Set("Content-Type", "application/json")
		api.ServeHTTP(httptest.NewRecorder(), r)
		c.run("usage", "compare").wants([]int{exitOK, exitFindings}[i], "equal in 1 of 1 hour", fmt.Sprintf("another job has reported in %d of 1 hour", i))
	}
}

func TestCompareNamesAPeriodicMeterOnce(t *testing.T) {
	var out strings.Builder
	series := []reconcile.SeriesSums{{Customer: "a", Meter: "peak", Why: reconcile.ByPeriod}, {Customer: "b", Meter: "peak", Why: reconcile.ByPeriod}}
	switching.PrintReporters(kit.Text{Writer: &out}, &switching.Reporters{Lanes: []switching.LaneReporters{{Lane: "stripe", Reporters: &reconcile.Reporters{Series: series}}}})
	if strings.Count(out.String(), "peak") != 1 {
		t.Error(out.String())
	}
}
