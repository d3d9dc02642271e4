package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// subscribed is a relay with a meter of each kind, and a sandbox whose clock starts 10 hours ago. Periods last a day,
// and durations count from that start. Tenants and customers are named without their cus_.
type subscribed struct {
	*cli
	db      *pgtest.DB
	sandbox *sandbox.Sandbox
	zero    time.Time
}

const hoursBack = 10 * time.Hour

func newSubscribed(t *testing.T, readings sandbox.Readings, allow ...string) *subscribed {
	t.Parallel()
	if allow == nil {
		allow = []string{"/"}
	}
	c, db := onDatabase(t)
	s := &subscribed{cli: c, db: db, zero: time.Now().Add(-hoursBack).Truncate(time.Minute).Add(20 * time.Second)}
	s.sandbox = sandbox.New(sandbox.Config{
		Start: s.zero, Invoicing: sandbox.Invoicing{Readings: readings},
		Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "seats"}, {EventName: "users"}, {EventName: "disk", Formula: sandbox.FormulaLast}},
		Keys:   []sandbox.Key{{Secret: "sk_test_admin"}, {Secret: "rk_test_weir", Allow: allow}},
	})
	server := httptest.NewServer(s.sandbox.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.sandbox.Close)
	file := filepath.Join(t.TempDir(), "weir.yaml")
	must(os.WriteFile(file, []byte(`
reconcile: {interval: 1ms}
usage:
  meters:
    tokens: {}
    seats: {aggregate: max, repeat: false}
    users: {aggregate: unique}
    disk: {aggregate: last, repeat: true, dimensions: [region]}
`), 0o600))
	c.env = append(c.env, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=rk_test_weir", "WEIR_CONFIG="+file)
	return s
}

type stripeObject struct {
	ID    string
	Items struct{ Data []struct{ ID string } }
	Data  []struct{ ID string } // of a list
}

// ask changes something at Stripe at a time.
func (s *subscribed) ask(at time.Duration, method, path, form string) (o stripeObject) {
	s.t.Helper()
	s.sandbox.SetTime(s.zero.Add(at))
	r, w := httptest.NewRequest(method, path, strings.NewReader(form)), httptest.NewRecorder()
	r.SetBasicAuth("sk_test_admin", "")
	s.sandbox.Handler().ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &o); err != nil || w.Code != http.StatusOK {
		s.t.Fatalf("%s: %s", path, w.Body)
	}
	return o
}

func (s *subscribed) price(meter string) string {
	return s.ask(s.sandbox.Now().Sub(s.zero), http.MethodPost, "/v1/prices",
		"currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]=mtr_test_"+meter).ID
}

func (s *subscribed) subscribe(at time.Duration, customer, mode, meter string) stripeObject {
	return s.ask(at, http.MethodPost, "/v1/subscriptions", "billing_mode[type]="+mode+"&customer=cus_"+customer+"&items[0][price]="+s.price(meter))
}

func (s *subscribed) use(at time.Duration, tenant, meter string, value int) {
	s.db.Exec(s.t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ($1, $2, $3, $4)`, "cus_"+tenant, meter, value, s.zero.Add(at))
}

// work lets a relay learn, count and send everything.
func (s *subscribed) work() {
	s.t.Helper()
	s.workAt(time.Since(s.zero))
}

// workAt is work while the sandbox's clock shows a time.
func (s *subscribed) workAt(at time.Duration) {
	s.t.Helper()
	s.sandbox.SetTime(s.zero.Add(at))
	s.run("run", "--once").wants(exitOK)
	s.db.Exec(s.t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
	s.run("run", "--once").wants(exitOK)
}

func (s *subscribed) has(want, sql string, args ...any) {
	s.t.Helper()
	var got string
	if err := s.db.Pool().QueryRow(s.t.Context(), sql, args...).Scan(&got); err != nil || got != want {
		s.t.Fatalf("want %q, got %q, %v", want, got, err)
	}
}

// edges checks the edges, each with its tenant, minute, kind and meters.
func (s *subscribed) edges(want string) {
	s.t.Helper()
	s.has(want, `SELECT coalesce(string_agg(concat_ws(' ', substr(tenant_key, 5), round(extract(epoch FROM at - $1) / 60), kind, meters), ', ' ORDER BY tenant_key, at), '') FROM weir.edges`, s.zero)
}

// invoiced ends all periods, and checks the quantities of the lines, in the order of their periods.
func (s *subscribed) invoiced(want string) {
	s.t.Helper()
	got := ""
	for _, in := range s.nextInvoices() {
		if in.Reason != "subscription_create" {
			got = fmt.Sprint(in.Customer[4:], in.Lines.Data) + " " + got
		}
	}
	if got = strings.TrimSpace(got); got != want {
		s.t.Errorf("want the invoices %s, got %s", want, got)
	}
}

// recently is a time that a relay's next look at the events still covers.
const recently = hoursBack - 10*time.Minute

func TestPeriodsAreLearnt(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		mode, change string
		edges, lines string
	}{
		"a renewal":               {"classic", "metadata[a]=b", "c 0 period {seats}, c 1440 period {seats}", "c[{10}]"},
		"a reset":                 {"classic", "billing_cycle_anchor=now", "c 0 period {seats}, c 590 period {seats}, c 2030 period {seats}", "c[{10}] c[{7}]"},
		"a classic price change":  {"classic", "items[0][id]=ITEM&items[0][price]=PRICE", "c 0 period {seats}, c 590 period {seats}, c 1440 period {seats}", "c[{7}]"},
		"a flexible price change": {"flexible", "items[0][id]=ITEM&items[0][price]=PRICE", "c 0 period {seats}, c 590 price {seats}, c 1440 period {seats}", "c[{10} {0}]"},
	} {
		for _, old := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", old events ", old), func(t *testing.T) {
				s := newSubscribed(t, sandbox.Readings{OldEvents: old})
				sub, price := s.subscribe(0, "c", tt.mode, "seats"), s.price("seats")
				s.use(time.Hour, "c", "seats", 10)
				s.sandbox.SetTime(s.zero.Add(2 * time.Hour))
				s.run("run", "--once").wants(exitOK, "accepted=1")
				s.ask(recently, http.MethodPost, "/v1/subscriptions/"+sub.ID, strings.NewReplacer("ITEM", sub.Items.Data[0].ID, "PRICE", price).Replace(tt.change))
				s.use(recently+5*time.Minute, "c", "seats", 7)
				s.work()
				s.edges(tt.edges)
				s.invoiced(tt.lines)
			})
		}
	}
}

func TestEdgesFollowTheCustomer(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "a", "classic", "seats")
	s.subscribe(time.Hour, "b", "classic", "seats")
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_t', 'cus_a'), ('cus_a', 'cus_nobody'), ('cus_b', 'cus_nobody')`)
	s.use(30*time.Minute, "t", "seats", 50)
	s.use(2*time.Hour, "t", "seats", 40)
	s.work()
	s.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_b' WHERE tenant_key = 'cus_t'`)
	s.dateChange(150 * time.Minute)
	s.use(3*time.Hour, "t", "seats", 20)
	s.work()
	s.edges("t 0 period {seats}, t 1500 period {seats}")
	s.invoiced("a[{50}] b[{20}]")
}

// The edge of a customer who had left the tenant begins no period, even if it has passed before a relay notices.
func TestEdgeOfAnEarlierCustomerRestartsNoTotal(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "a", "classic", "tokens")
	s.subscribe(time.Hour, "b", "classic", "tokens")
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_t', 'cus_a'), ('cus_a', 'cus_nobody'), ('cus_b', 'cus_nobody')`)
	s.work()
	s.db.Exec(t, `UPDATE weir.periods SET ends = $1 WHERE customer = 'cus_a'`, s.zero.Add(5*time.Hour))
	s.db.Exec(t, `UPDATE weir.edges SET at = $1 WHERE at > now()`, s.zero.Add(5*time.Hour))
	s.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_b' WHERE tenant_key = 'cus_t'`)
	s.dateChange(150 * time.Minute)
	s.use(3*time.Hour, "t", "tokens", 4)
	s.use(6*time.Hour, "t", "tokens", 3)
	s.work()
	s.has("7", `SELECT trim_scale(total)::text FROM weir.usage_so_far('cus_t', 'tokens')`)
}

func TestLevelsAreRepeated(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "c", "classic", "disk")
	gone := s.subscribe(0, "gone", "classic", "disk")
	s.subscribe(0, "empty", "classic", "disk")
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
		VALUES ('cus_c', 'disk', 500, $1, '{"region": "eu"}'), ('cus_c', 'disk', 3, $1, '{"region": "us"}'), ('cus_gone', 'disk', 9, $1, '{}'), ('cus_empty', 'disk', 0, $1, '{}')`,
		s.zero.Add(-time.Hour))
	s.run("run", "--once").wants(exitOK)
	s.db.Exec(t, `DELETE FROM weir.windows WHERE rows = 0`)
	s.ask(recently, http.MethodDelete, "/v1/subscriptions/"+gone.ID, "")
	s.work()
	s.work()
	const repeats = `SELECT string_agg(substr(tenant_key, 5) || ' ' || (payload ->> 'value'), ', ' ORDER BY id) FROM weir.outbox WHERE (payload ->> 'timestamp')::timestamptz > $1`
	s.has("c 503", repeats, s.zero)
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions) VALUES ('cus_c', 'disk', 400, $1, '{"region": "eu"}')`, s.zero.Add(-30*time.Minute))
	s.work()
	s.work()
	s.has("c 503, c 403", repeats, s.zero)
	s.run("usage", "audit").wants(exitOK)
	s.invoiced("c[{403}] empty[{0}]")
}

// A level is billed once in each period: also in one that no relay saw, and not again for a new price.
func TestLevelsAreRepeatedOncePerPeriod(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_c', $1)`, s.zero)
	s.use(time.Hour, "c", "disk", 50)
	s.work()
	s.db.Exec(t, `UPDATE weir.audits SET at = $1`, s.zero.Add(time.Hour))
	s.db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_c', $1, 'price'), ('cus_c', $2, 'period'), ('cus_c', $3, 'period')`,
		s.zero.Add(2*time.Hour), s.zero.Add(4*time.Hour), s.zero.Add(6*time.Hour))
	s.work()
	s.has("1 50, 4 50, 6 50", `SELECT string_agg(round(extract(epoch FROM (payload ->> 'timestamp')::timestamptz - $1) / 3600) || ' ' || (payload ->> 'value'),
		', ' ORDER BY payload ->> 'timestamp') FROM weir.outbox`, s.zero)
}

func TestConflictingPeriodsFailDoctor(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "hand", "classic", "seats")
	s.subscribe(0, "two", "classic", "seats")
	s.subscribe(time.Hour, "two", "classic", "seats")
	s.db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_hand', $1), ('cus_hand', $2)`, s.zero.Add(-2*time.Second), s.zero.Add(20*time.Hour))
	s.use(2*time.Hour, "hand", "seats", 5)
	s.use(2*time.Hour, "two", "seats", 5)
	s.work()
	s.edges("hand 0 period, hand 1200 period, hand 1440 period {seats}, two 0 period {seats}, two 1440 period {seats}, two 1500 period {seats}")
	s.db.Exec(t, `INSERT INTO weir.edges SELECT tenant_key, max(at), 'period', '{tokens}' FROM weir.edges WHERE tenant_key = 'cus_two' GROUP BY 1`)
	s.has("{seats,tokens}", `SELECT meters::text FROM weir.edges WHERE tenant_key = 'cus_two' AND learnt IS NULL`)
	s.run("doctor").wants(exitFindings, "seats will be billed twice for tenant cus_hand", "weir.edges", "delete the row",
		"seats will be billed twice for tenant cus_two")
}

func TestPeriodsNeedPermissions(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		allow       []string
		edges, says string
	}{
		"no subscriptions": {[]string{"/v1/billing", "/v2"}, "", "subscription_read"},
		"no events":        {[]string{"/v1/billing", "/v2", "/v1/subscriptions"}, "c 0 period {tokens}, c 1440 period {tokens}", "event_read"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{}, tt.allow...)
			s.subscribe(0, "c", "classic", "tokens")
			s.use(time.Hour, "c", "tokens", 5)
			s.work()
			s.edges(tt.edges)
			if r := s.run("doctor"); !strings.Contains(r.stdout, tt.says) {
				t.Errorf("doctor doesn't name %s:\n%s", tt.says, r.stdout)
			}
			s.invoiced("c[{5}]")
		})
	}
}

type stripeInvoice struct {
	Customer string
	Reason   string `json:"billing_reason"`
	Lines    struct{ Data []struct{ Quantity int } }
}

// nextInvoices lets a day pass, and returns all invoices, the newest first.
func (s *subscribed) nextInvoices() []stripeInvoice {
	s.sandbox.Advance(26 * time.Hour)
	r, w := httptest.NewRequest(http.MethodGet, "/v1/invoices?limit=100", nil), httptest.NewRecorder()
	r.SetBasicAuth("sk_test_admin", "")
	s.sandbox.Handler().ServeHTTP(w, r)
	var list struct{ Data []stripeInvoice }
	must(json.Unmarshal(w.Body.Bytes(), &list))
	return list.Data
}
