package cli

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	lab "github.com/weir-relay/weir/internal/lab/torture/stage"
)

const (
	streamEndpoint  = "/v2/billing/meter_event_stream"
	reportsEndpoint = "/v2/core/events"
)

// busyDay has customers who use more than single calls can send, at a cent a token. Their Stripe takes one call at a time
// for a customer, and its two routes don't know each other's identifiers.
type busyDay struct {
	*subscribed
	stripe lab.Stripe
	file   string
	owed   map[string]int64 // cents, by customer

	front atomic.Pointer[gateway]
}

// gateway stands before the sandbox. It returns true if it has responded to a request itself.
type gateway func(w http.ResponseWriter, r *http.Request, hasEvents bool) bool

func newBusyDay(t *testing.T, change func(*sandbox.Config), customers ...string) *busyDay {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	config := sandbox.Config{
		Start:        time.Now().Add(-hoursBack),
		Meters:       []sandbox.Meter{{EventName: "tokens"}},
		Concurrency:  sandbox.ConcurrencyRateLimited,
		ResponseTime: 30 * time.Millisecond,
		Behaviour:    sandbox.Behaviour{SeparateRoutes: true, StreamIdempotency: true},
	}
	if change != nil {
		change(&config)
	}
	box := sandbox.New(config)
	t.Cleanup(box.Close)
	d := &busyDay{
		subscribed: &subscribed{cli: c, db: db, sandbox: box, zero: config.Start},
		stripe:     lab.Stripe{Sandbox: box},
		file:       filepath.Join(t.TempDir(), "weir.yaml"),
		owed:       map[string]int64{},
	}
	c.env = append(c.env, "WEIR_STRIPE_URL="+d.serve(&d.front), "WEIR_STRIPE_KEY="+lab.Key, "WEIR_CONFIG="+d.file)
	d.configure("")
	for _, customer := range customers {
		d.signUp(customer)
	}
	box.SetTime(time.Now())
	return d
}

// serve returns an address of the sandbox, behind a gateway that may change.
func (d *busyDay) serve(front *atomic.Pointer[gateway]) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the sandbox validates it
		r.Body = io.NopCloser(bytes.NewReader(body))
		if g := front.Load(); g == nil || !(*g)(w, r, bytes.Contains(body, []byte("identifier"))) {
			d.sandbox.Handler().ServeHTTP(w, r)
		}
	}))
	d.t.Cleanup(server.Close)
	return server.URL
}

func (d *busyDay) put(g gateway) { d.front.Store(&g) }

// refusing returns a gateway that responds to all requests for a path with an error like those of Stripe's v2.
func refusing(path string, status int, code string) gateway {
	return func(w http.ResponseWriter, r *http.Request, _ bool) bool {
		if r.URL.Path == path {
			w.WriteHeader(status)
			fmt.Fprintf(w, `{"error": {"code": %q, "message": "Not here."}}`, code)
		}
		return r.URL.Path == path
	}
}

func (d *busyDay) configure(yaml string) {
	must(os.WriteFile(d.file, []byte("home: production\n"+yaml), 0o600))
}

func (d *busyDay) post(path, form string) (o stripeObject) {
	values, _ := url.ParseQuery(form)
	must(d.stripe.Call(http.MethodPost, path, values, &o))
	return o
}

func (d *busyDay) signUp(customer string) {
	price := d.post("/v1/prices",
		"currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]=mtr_tokens")
	d.post("/v1/subscriptions", "billing_mode[type]=flexible&customer="+customer+"&items[0][price]="+price.ID)
}

// use commits rows with the values 1 to n, for an hour that is over.
func (d *busyDay) use(customer string, n int) {
	d.db.Exec(d.t, `
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT $1, gen_random_uuid(), 'live', '1',
		       jsonb_build_object('customer', $1::text, 'meter', 'tokens', 'value', g, 'timestamp', $3::timestamptz)
		  FROM generate_series(1, $2::int) g`, customer, n, d.zero.Add(time.Hour))
	d.owed[customer] += int64(n * (n + 1) / 2)
}

func (d *busyDay) count(condition string) (items int) {
	must(d.db.Pool().QueryRow(d.t.Context(), `SELECT count(*) FROM weir.deliveries WHERE `+condition).Scan(&items))
	return items
}

func (d *busyDay) awaitNo(condition string) {
	d.t.Helper()
	pgtest.Eventually(d.t, time.Minute, func() error {
		if n := d.count(condition); n > 0 {
			return fmt.Errorf("%d items have: %s", n, condition)
		}
		return nil
	})
}

// send has rows of a customer sent, and returns how many of them took the stream.
func (d *busyDay) send(customer string, n int) (streamed int) {
	d.t.Helper()
	before := d.count("streamed")
	d.use(customer, n)
	d.awaitNo("open")
	return d.count("streamed") - before
}

// overflow sends rows of a customer until some take the stream.
func (d *busyDay) overflow(customer string) {
	d.t.Helper()
	pgtest.Eventually(d.t, time.Minute, func() bool { return d.send(customer, 40) > 0 })
}

// billsAll ends the day, and checks that each customer pays for what it has used.
func (d *busyDay) billsAll() {
	d.t.Helper()
	d.sandbox.Advance(26 * time.Hour)
	lines, err := d.stripe.Finalized()
	must(err)
	billed := map[string]int64{}
	for _, l := range lines {
		billed[l.Customer] += l.Cents
	}
	if !maps.Equal(billed, d.owed) {
		d.t.Errorf("the invoices have %v cents, want %v", billed, d.owed)
	}
}

// The meter goes away between a single call and the next batch.
func TestMeterThatGoesAwayUnderOverflow(t *testing.T) {
	d := newBusyDay(t, nil, "cus_large")
	stop := d.relay()
	d.overflow("cus_large")
	deactivate := sync.OnceFunc(func() { d.post("/v1/billing/meters/mtr_tokens/deactivate", "") })
	d.put(func(_ http.ResponseWriter, r *http.Request, hasEvents bool) bool {
		if r.URL.Path == streamEndpoint && hasEvents {
			deactivate()
		}
		return false
	})
	d.overflow("cus_large")
	d.send("cus_large", 1)
	if streamed := d.send("cus_large", 30); streamed > 0 {
		t.Errorf("%d items took the stream after a refusal", streamed)
	}
	dropped := d.sandbox.Totals().Rejected
	if dropped == 0 {
		t.Fatal("the stream has dropped nothing")
	}
	d.post("/v1/billing/meters/mtr_tokens/reactivate", "")
	d.confirm("it is active again", "requeue", "--reason-code", "meter_inactive").wants(exitOK)
	d.awaitNo("open OR attention")
	d.overflow("cus_large")
	if out := d.comesToSay("status", "Stripe may have dropped", "of tokens"); strings.Contains(out, "No item is lost") {
		t.Errorf("status claims too much:\n%s", out)
	}
	d.asksNobody()
	stop()

	d.configure("reconcile: {interval: 1ms, grace: 1ms}")
	d.db.Exec(t, `UPDATE weir.reconcilers SET next_pass_at = now()`)
	d.run("run", "--once").wants(exitOK)
	if rejected := d.count("state = 'rejected'"); rejected == 0 || d.count("state = 'accepted'") > 0 {
		t.Fatalf("%d items are rejected, and the stream has dropped %d", rejected, dropped)
	}
	d.run("status").wants(exitOK, "Not billed until you")
	d.run("queue").wants(exitOK, "weir replace")
	// The customer's later rows have the same values, so they might be corrections by hand.
	var preview struct{ Token string }
	d.run("replace", "--reason-code", "missing_at_provider", "--json").json(&preview)
	d.run("replace", "--yes", "--token", preview.Token, "--may-bill-twice", "--reason", "dropped").wants(exitOK)
	d.run("run", "--once").wants(exitOK)
	d.asksNobody()
	d.billsAll()
}

func (d *busyDay) asksNobody() {
	d.t.Helper()
	(&invoicedDay{subscribed: d.subscribed}).asksNothing()
}

// The refusal comes after all batches were counted. The sums end the doubt, and nobody is asked.
func TestRefusalAfterTheLastBatchLosesNothing(t *testing.T) {
	d := newBusyDay(t, nil, "cus_large")
	stop := d.relay()
	d.overflow("cus_large")
	d.post("/v1/billing/meters/mtr_tokens/deactivate", "")
	d.send("cus_large", 1)
	d.comesToSay("status", "Stripe may have dropped")
	d.post("/v1/billing/meters/mtr_tokens/reactivate", "")
	d.confirm("it is active again", "requeue", "--reason-code", "meter_inactive").wants(exitOK)
	d.awaitNo("open OR attention")
	stop()

	d.configure("reconcile: {interval: 1ms, grace: 1ms}")
	for range 2 {
		d.db.Exec(t, `UPDATE weir.reconcilers SET next_pass_at = now()`)
		d.run("run", "--once").wants(exitOK)
	}
	d.has("confirmed", `SELECT string_agg(DISTINCT state, ' ') FROM weir.deliveries`)
	d.has("0", `SELECT count(*)::text FROM weir.suspects WHERE settled_at IS NULL`)
	d.asksNobody()
	d.billsAll()
}

func TestRefusedCustomerStaysOffTheStream(t *testing.T) {
	d := newBusyDay(t, func(c *sandbox.Config) {
		c.Behaviour.UnknownCustomer = sandbox.Sync
		c.Customers = []sandbox.Customer{{ID: "cus_large"}}
	}, "cus_large")
	d.relay()
	d.overflow("cus_large")
	d.send("cus_late", 1)
	d.overflow("cus_large") // the meter is vouched for
	d.send("cus_late", 200)
	if dropped, held := d.sandbox.Totals().Rejected, d.count("state = 'quarantined'"); dropped > 0 || held != 201 {
		t.Fatalf("Stripe has dropped %d events, and %d items are quarantined", dropped, held)
	}
	must(d.sandbox.Seed(sandbox.Seed{Customers: []sandbox.Customer{{ID: "cus_late"}}}))
	d.sandbox.SetTime(d.zero)
	d.signUp("cus_late")
	d.sandbox.SetTime(time.Now())
	d.confirm("it exists now", "requeue", "--reason-code", "customer_not_found").wants(exitOK)
	d.awaitNo("open OR attention")
	d.billsAll()
}

func TestNothingOverflowsWithoutErrorReports(t *testing.T) {
	const words = "isn't allowed to read Stripe's error reports"
	t.Run("from the start", func(t *testing.T) {
		d := newBusyDay(t, nil, "cus_large")
		d.put(refusing(reportsEndpoint, http.StatusForbidden, "forbidden"))
		d.run("config", "show").wants(exitOK, "polls for error reports while it sends")
		d.relay()
		if streamed := d.send("cus_large", 60); streamed > 0 {
			t.Errorf("%d items took the stream", streamed)
		}
		d.comesToSay("doctor", words)
		d.billsAll()
	})
	t.Run("after a poll is refused", func(t *testing.T) {
		d := newBusyDay(t, nil, "cus_large")
		d.configure("reconcile: {interval: 500ms, requests_per_hour: 100000}")
		var pages atomic.Int32
		refuse := refusing(reportsEndpoint, http.StatusForbidden, "forbidden")
		d.put(func(w http.ResponseWriter, r *http.Request, hasEvents bool) bool {
			return r.URL.Path == reportsEndpoint && pages.Add(1) > 1 && refuse(w, r, hasEvents)
		})
		d.relay()
		d.overflow("cus_large")
		if out := d.comesToSay("doctor", words); strings.Contains(out, "can't be compared") {
			t.Errorf("doctor blames the sums:\n%s", out)
		}
		pgtest.Eventually(t, time.Minute, func() bool { return d.send("cus_large", 20) == 0 })
		if streamed := d.send("cus_large", 40); streamed > 0 {
			t.Errorf("%d items took the stream", streamed)
		}
		d.billsAll()
	})
}

func TestStreamThatRefusesEverythingBlamesNoItem(t *testing.T) {
	refuse := refusing(streamEndpoint, http.StatusBadRequest, "bad_request")
	for name, proxy := range map[string]gateway{
		"404": refusing(streamEndpoint, http.StatusNotFound, "not_found"),
		"405": refusing(streamEndpoint, http.StatusMethodNotAllowed, "not_allowed"),
		"400": refuse,
		"400 for events": func(w http.ResponseWriter, r *http.Request, hasEvents bool) bool {
			return hasEvents && refuse(w, r, hasEvents)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newBusyDay(t, nil, "cus_large")
			d.put(proxy)
			d.relay()
			if streamed := d.send("cus_large", 60); streamed > 0 || d.count("attention") > 0 {
				t.Errorf("%d items took the stream, and %d need a person", streamed, d.count("attention"))
			}
			d.billsAll()
		})
	}
}

// A stream that has worked gets a proxy's error page for good. The rows of the first refused batch go singly too.
func TestProxyThatBeginsToRefuseTheStream(t *testing.T) {
	d := newBusyDay(t, nil, "cus_large")
	d.relay()
	d.overflow("cus_large")
	d.put(func(w http.ResponseWriter, r *http.Request, _ bool) bool {
		if r.URL.Path == streamEndpoint {
			http.Error(w, "<html>Bad Request</html>", http.StatusBadRequest)
		}
		return r.URL.Path == streamEndpoint
	})
	d.send("cus_large", 40)
	d.billsAll()
}

// The trouble is long enough that a pause which doubles would outlast it by 15 seconds.
func TestStreamOpensSoonAfterItsOutage(t *testing.T) {
	d := newBusyDay(t, func(c *sandbox.Config) { c.ResponseTime = 200 * time.Millisecond }, "cus_large")
	d.relay()
	d.overflow("cus_large")
	var since atomic.Pointer[time.Time]
	fail := refusing(streamEndpoint, http.StatusServiceUnavailable, "unavailable")
	const outage = 17 * time.Second
	d.put(func(w http.ResponseWriter, r *http.Request, hasEvents bool) bool {
		if r.URL.Path == streamEndpoint {
			since.CompareAndSwap(nil, new(time.Now()))
		}
		return r.URL.Path == streamEndpoint && time.Since(*since.Load()) < outage && fail(w, r, hasEvents)
	})
	d.use("cus_large", 20)
	pgtest.Eventually(t, time.Minute, func() bool { return since.Load() != nil })
	d.send("cus_large", 300)
	if late := time.Since(*since.Load()) - outage; late > 10*time.Second {
		t.Errorf("the last item was sent %v after the outage", late)
	}
	d.billsAll()
}

func TestRelayThatReachesTheStreamTakesOver(t *testing.T) {
	d := newBusyDay(t, func(c *sandbox.Config) { c.ResponseTime = 200 * time.Millisecond }, "cus_large")
	var firewall atomic.Pointer[gateway]
	firewall.Store(new(refusing(streamEndpoint, http.StatusBadGateway, "bad_gateway")))
	cutOff := newCLI(t, append(slices.Clone(d.env), "WEIR_LANES_STRIPE_STREAM_URL="+d.serve(&firewall))...)
	cutOff.relay()
	d.send("cus_large", 1)
	d.relay()
	if streamed := d.send("cus_large", 1000); streamed < 700 { // single calls would take 200 seconds
		t.Errorf("only %d items took the stream", streamed)
	}
	for range 3 { // the first relay reads the WAL, and must not take the turn back for that
		if streamed := d.send("cus_large", 100); streamed < 80 {
			t.Errorf("only %d items took the stream", streamed)
		}
	}
	d.billsAll()
}
