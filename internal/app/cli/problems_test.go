package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// watched is a running relay with its log, metrics and console.
type watched struct {
	*cli
	log              *output
	metrics, console string
	stop             func()
	cookies          []*http.Cookie // of the console
}

func watchRelay(c *cli) *watched {
	w := &watched{cli: c, metrics: freeAddress(c.t), console: freeAddress(c.t)}
	c.env = append(c.env, "WEIR_HTTP_LISTEN="+w.metrics, "WEIR_HTTP_CONSOLE_LISTEN="+w.console, "WEIR_LOG_FORMAT=json",
		"WEIR_HTTP_CONSOLE_PROXY_ADDRESSES=127.0.0.1", "WEIR_HTTP_CONSOLE_PROXY_USER_HEADER=X-User",
		"WEIR_HTTP_CONSOLE_PROXY_OPERATORS=support", "WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=10s",
		"WEIR_LOG_LEVEL=debug") // that of a problem which a part of the relay has logged first
	ctx, stop := context.WithCancel(c.t.Context())
	log, done := c.runBeside(ctx)
	w.stop = sync.OnceFunc(func() {
		stop()
		<-done
	})
	c.t.Cleanup(w.stop)
	awaitMessage(c.t, log, "delivering")
	w.log = log
	return w
}

func (w *watched) get(address string) string {
	request, err := http.NewRequestWithContext(w.t.Context(), http.MethodGet, "http://"+address, nil)
	must(err)
	return w.send(request)
}

func (w *watched) send(request *http.Request) string {
	request.Header.Set("X-User", "support")
	for _, cookie := range w.cookies {
		request.AddCookie(cookie)
	}
	response, err := http.DefaultClient.Do(request)
	must(err)
	w.cookies = append(w.cookies, response.Cookies()...)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(err)
	return string(body)
}

// shows checks that each code reaches the log, the metric, the console, status and doctor, at its level. It returns the
// problems of status.
func (w *watched) shows(levels map[string]doctor.Level) map[string]problem.Case {
	w.t.Helper()
	for code := range levels {
		pgtest.Eventually(w.t, 4*time.Minute, func() error {
			if !strings.Contains(w.log.String(), `"problem found","code":"`+code+`"`) {
				return fmt.Errorf("the log lacks %s:\n%s", code, w.log)
			}
			return nil
		})
	}
	metrics := w.get(w.metrics + "/metrics")
	page := w.get(w.console + "/")
	var findings []doctor.Finding
	w.run("doctor", "--offline", "--json").wants(exitFindings).json(&findings)
	var status admin.Status
	w.run("status", "--json").json(&status)
	problems := map[string]problem.Case{}
	for _, p := range status.Needs {
		problems[p.Code] = p
	}
	for code, level := range levels {
		p := problems[code]
		series := fmt.Sprintf(`weir_problems{code=%q,exporter=%q,level=%q,severity=%q}`, code, p.Lane, level, p.Severity)
		for where, shown := range map[string]bool{
			"the metric":  strings.Contains(metrics, series),
			"the console": strings.Contains(page, `data-code="`+code+`"`),
			"status":      p.Verdict() == string(level),
			"doctor":      slices.ContainsFunc(findings, func(f doctor.Finding) bool { return f.Code == code && f.Level == level }),
		} {
			if !shown {
				w.t.Errorf("%s doesn't show %s as %s", where, code, level)
			}
		}
	}
	return problems
}

// Usage that isn't billed shows everywhere, although no item waits for a person.
func TestUnbilledUsageShowsEverywhere(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", `
lanes: {events: {type: 'null'}}
subscriptions: {orders: {}}
usage: {meters: {seats: {aggregate: last, repeat: false, lane: events}, stopped: {lane: events}}}`))
	db.Exec(t, `
CREATE TABLE public.orders (id int, weir_orders xid8 UNIQUE DEFAULT pg_current_xact_id());
CREATE VIEW weir.subscription_orders AS
SELECT id AS key, weir_orders AS xact, '' AS tenant_key, 'r' AS subject_ref, 'test' AS mode, '1' AS mapping_version, '{}'::jsonb AS payload
  FROM public.orders;
SELECT weir.subscribe('orders');
INSERT INTO public.orders VALUES (1);
INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('a', 'events', 'cus_1'), ('b', 'events', 'cus_1');
INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('a', 'seats', 500), ('b', 'seats', 3), ('c', 'seets', 7);
INSERT INTO weir.usage (tenant_key, meter, at) SELECT 'a', 'stopped', now() - n * interval '1 hour' FROM generate_series(5, 30) n`)
	c.run("run", "--once")
	w := watchRelay(c)
	problems := w.shows(map[string]doctor.Level{
		"usage.silent":       doctor.Fail,
		"subscription.held":  doctor.Fail,
		"held.unknown_meter": doctor.Fail,
	})
	if got := problems["held.unknown_meter"]; got.Tenant != "c" || got.Amount != "7" {
		t.Errorf("the held usage is %+v", got)
	}
	if page := w.get(w.console + "/"); !strings.Contains(page, `Not billed until you act</dt><dd class="warn">2`) {
		t.Errorf("the overview doesn't count two cases:\n%s", page)
	}
	if page := w.get(w.console + "/queue"); strings.Count(page, "data-code=") != 3 || !strings.Contains(page, "Three things need you") {
		t.Errorf("the queue doesn't list the three cases:\n%s", page)
	}
}

// No output leaves out a code. The problems are planted in a relay's report: other tests show that the checks find them.
func TestEveryCodeShowsEverywhere(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	levels := map[string]doctor.Level{}
	var planted []problem.Case
	for _, k := range problem.Catalogue() {
		if k.Code == "polling.stream" { // it is left out while another relay streams
			continue
		}
		p := k.New("mend it", "it is wrong").As(problem.Ticket)
		p.Since = new(time.Now().Add(-time.Hour))
		p.Item = 1
		planted = append(planted, p)
		levels[p.Code] = doctor.Fail
	}
	b := newBilling(t, sandbox.Config{})
	report, err := json.Marshal(map[string]any{"problems": planted})
	must(err)
	b.db.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes) VALUES ('far', '1', to_timestamp(1), now() + interval '1 day', '{}')`)
	b.db.Exec(t, `INSERT INTO weir.reports VALUES (to_timestamp(1), '', now() + interval '1 day', $1::text::json)`, string(report))
	watchRelay(b.cli).shows(levels)
}

// A provider that fails for many customers and takes the items of the others has no outage, although the lane pauses.
func TestFailingCustomersAreNoOutage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	_, err := b.sandbox.AddFault(fault.Rule{Match: fault.Match{Customer: "cus_bad*"}, Action: fault.Action{Kind: fault.Status}})
	must(err)
	b.env = append(b.env, "WEIR_LANES_STRIPE_RATE=-1")
	for i := range 300 {
		b.enqueue(fmt.Sprint("cus_bad", i))
	}
	watchRelay(b.cli)
	holds := func(condition string) {
		pgtest.Eventually(t, 2*time.Minute, func() error {
			return b.db.Pool().QueryRow(t.Context(), `SELECT FROM (SELECT report #> '{lanes,stripe}' AS lane FROM weir.reports) r WHERE `+condition).Scan()
		})
	}
	holds(`lane ->> 'paused' = 'unreachable' AND (lane #>> '{pause,since}')::timestamptz < now() - interval '2 seconds'`)
	b.run("status").wants(exitOK, "Stripe answers with HTTP 5")
	b.enqueue("cus_good")
	holds(`lane ->> 'paused' = 'unreachable' AND lane ->> 'last_success' IS NOT NULL`)
	said := b.run("doctor", "--offline").stdout
	if strings.Contains(said, "Stripe answers with") || strings.Contains(said, "No action needed") || !strings.Contains(said, "cus_bad") {
		t.Errorf("want a failing customer, and no outage:\n%s", said)
	}
}

// Rounds of invoices that have failed for an hour fail doctor with their error, across restarts, until one succeeds.
func TestFailingRoundsAreOverdue(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.env = append(b.env, "WEIR_RECONCILE_INTERVAL=1s")
	b.db.Exec(t, `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no round today'; END$$;
		CREATE TRIGGER refuse BEFORE UPDATE OF invoices_next_at ON weir.reconcilers FOR EACH ROW EXECUTE FUNCTION refuse()`)
	b.run("run", "--once")
	b.db.Exec(t, `UPDATE weir.audits SET at = at - interval '1 hour' WHERE kind = 'job/invoices/stripe'`)
	w := watchRelay(b.cli)
	says := func(want bool) {
		pgtest.Eventually(t, time.Minute, func() error {
			var status admin.Status
			b.run("status", "--json").json(&status)
			if slices.ContainsFunc(status.Needs, func(p problem.Case) bool {
				return p.Code == "job.overdue" && (!want || p.Fails() && strings.Contains(p.Text, "no round today"))
			}) != want {
				return fmt.Errorf("overdue isn't %t: %+v", want, status.Needs)
			}
			return nil
		})
	}
	says(true)
	b.db.Exec(t, `DROP TRIGGER refuse ON weir.reconcilers`)
	says(false)
	if !strings.Contains(w.get(w.metrics+"/metrics"), `weir_job_last_success_timestamp_seconds{name="invoices/stripe"}`) {
		t.Error("the metrics lack the job's success")
	}
}

// A job that can't read from the provider has no success, and becomes overdue with the provider's error.
func TestOutageIsNoSuccess(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.env = append(b.env, "WEIR_RECONCILE_INTERVAL=250ms", "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", "usage: {meters: {tokens: {}}}"))
	for _, path := range []string{"/v1/invoices", "/v1/subscriptions", "/v1/events"} {
		_, err := b.sandbox.AddFault(fault.Rule{Match: fault.Match{PathPrefix: path}, Action: fault.Action{Kind: fault.Status}})
		must(err)
	}
	b.enqueue("cus_1")
	w := watchRelay(b.cli)
	has := func(overdue bool, successes int) {
		t.Helper()
		pgtest.Eventually(t, 2*time.Minute, func() error {
			b.db.Exec(t, `UPDATE weir.audits SET at = now() - interval '2 hours' WHERE kind = 'job/invoices/stripe'`)
			var status admin.Status
			b.run("status", "--json").json(&status)
			found := slices.ContainsFunc(status.Needs, func(p problem.Case) bool {
				return p.Code == "job.overdue" && p.Fails() && strings.Contains(p.Text, "HTTP 503")
			})
			metrics := w.get(w.metrics + "/metrics")
			const success = `weir_job_last_success_timestamp_seconds{name="`
			n := strings.Count(metrics, success+"invoices/") + strings.Count(metrics, success+"periods")
			if found != overdue || n != successes {
				return fmt.Errorf("%d jobs have succeeded, with the problems %+v", n, status.Needs)
			}
			return nil
		})
	}
	has(true, 0)
	b.sandbox.ClearFaults()
	has(false, 2)
}

// A lower interval holds at once, for sums, invoices and periods.
func TestLowerIntervalHoldsAtOnce(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.env = append(b.env, "WEIR_HTTP_LISTEN=off", "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", "usage: {meters: {tokens: {}}}"))
	for _, tt := range []struct{ interval, next string }{
		{interval: "24h", next: "now() + interval '23 hours' < ALL"},
		{interval: "1s", next: "now() + interval '1 minute' > ALL"},
	} {
		c := newCLI(t, append(slices.Clone(b.env), "WEIR_RECONCILE_INTERVAL="+tt.interval)...)
		ctx, stop := context.WithCancel(t.Context())
		_, done := c.runBeside(ctx)
		pgtest.Eventually(t, time.Minute, func() error {
			return b.db.Pool().QueryRow(ctx, `SELECT FROM weir.reconcilers, weir.audits
				WHERE kind = 'periods/stripe' AND `+tt.next+` (ARRAY[next_pass_at, invoices_next_at, next_at])`).Scan()
		})
		stop()
		<-done
	}
}
