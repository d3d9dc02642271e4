package invoice_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const (
	hour = time.Hour
	day  = 24 * hour
)

// rig is a database and a sandbox whose clock starts some days ago, 20 seconds into a minute. Periods last a day, and
// durations count from the start of the latest subscription.
type rig struct {
	*testing.T
	db       *pgtest.DB
	relay    *connect.Pool // to db, with a relay's settings: it plans each statement only once
	store    *machine.Store
	sandbox  *sandbox.Sandbox
	exporter *stripe.Exporter
	url      string
	zero     time.Time
	customer string // of the latest subscription
	meter    string // likewise
	serial   int
	interval string // of new prices; "" for a day
	choice   string // the seller's, for both causes
	rewrite  *atomic.Pointer[rewriter]
}

// rewriter changes what weir reads, for what the sandbox doesn't imitate. It returns another status, or 0.
type rewriter = func(asked *http.Request, reply map[string]any) int

func newRig(t *testing.T, readings sandbox.Readings) *rig { return newRigAt(t, readings, 3*day) }

func newRigAt(t *testing.T, readings sandbox.Readings, age time.Duration) *rig {
	t.Parallel()
	// At least age has passed, or what a test does at that time would lie in the database's future.
	const intoMinute = 20 * time.Second
	r := &rig{T: t, zero: time.Now().Add(-age - intoMinute).Truncate(time.Minute).Add(intoMinute)}
	r.sandbox = sandbox.New(sandbox.Config{
		Start: r.zero, ProcessingDelay: time.Minute, Invoicing: sandbox.Invoicing{Readings: readings},
		Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "calls", Formula: sandbox.FormulaCount}, {EventName: "seats", Formula: sandbox.FormulaLast}},
		Keys: []sandbox.Key{
			{Secret: "sk_test_weir"},
			{Secret: "rk_test_meters", Allow: []string{"/v1/billing"}},
			{Secret: "rk_test_invoices", Allow: []string{"/v1/billing", "/v1/invoices"}},
			{Secret: "rk_test_prices", Allow: []string{"/v1/billing", "/v1/invoices", "/v1/prices"}},
			{Secret: "rk_test_subscriptions", Allow: []string{"/v1/billing", "/v1/invoices", "/v1/prices", "/v1/subscriptions"}},
		},
	})
	r.rewrite = new(atomic.Pointer[rewriter])
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	r.url = server.URL
	r.useDatabase(pgtest.Migrated(t))
	r.exporter = ok(stripe.New(stripe.Config{Key: "sk_test_weir", URL: r.url, Originals: r.store}))
	return r
}

// useDatabase makes a database the one that gets the items.
func (r *rig) useDatabase(db *pgtest.DB) {
	r.db = db
	r.relay = relaytest.Open(r, db.URL())
	r.store = machine.NewStore(r.relay, machine.DefaultPolicy())
	db.Exec(r, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`) // so that send can set the times
}

func (r *rig) ServeHTTP(w http.ResponseWriter, asked *http.Request) {
	rewrite := r.rewrite.Load()
	if rewrite == nil || asked.Method != http.MethodGet {
		r.sandbox.Handler().ServeHTTP(w, asked)
		return
	}
	recorded := httptest.NewRecorder()
	r.sandbox.Handler().ServeHTTP(recorded, asked)
	var reply map[string]any
	ok(0, json.Unmarshal(recorded.Body.Bytes(), &reply))
	w.WriteHeader(cmp.Or((*rewrite)(asked, reply), recorded.Code))
	ok(0, json.NewEncoder(w).Encode(reply))
}

func ok[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// object has the fields of a response that the tests need.
type object struct {
	ID      string
	Created int64
	Items   struct{ Data []struct{ ID string } }
}

// post changes something at Stripe at a time. The clock never moves back over an invoice that was made.
func (r *rig) post(at time.Duration, path, form string) object {
	r.Helper()
	return r.request(http.MethodPost, at, path, form)
}

func (r *rig) request(method string, at time.Duration, path, form string) (o object) {
	r.Helper()
	r.sandbox.SetTime(r.zero.Add(at))
	request := ok(http.NewRequestWithContext(r.Context(), method, r.url+path, strings.NewReader(form)))
	request.SetBasicAuth("sk_test_weir", "")
	response := ok(http.DefaultClient.Do(request))
	defer response.Body.Close()
	body := ok(io.ReadAll(response.Body))
	if err := json.Unmarshal(body, &o); err != nil || response.StatusCode != http.StatusOK {
		r.Fatalf("%s %s: %s", path, form, body)
	}
	return o
}

func (r *rig) price(meter, form string) string {
	r.Helper()
	return r.post(0, "/v1/prices", "currency=usd&product_data[name]=p&recurring[interval]="+cmp.Or(r.interval, "day")+
		"&recurring[usage_type]=metered&recurring[meter]=mtr_test_"+meter+"&"+form).ID
}

// subscribe gives a new customer a subscription in flexible mode, unless form says otherwise.
func (r *rig) subscribe(meter, price, form string) object {
	r.Helper()
	r.serial++
	r.customer, r.meter = fmt.Sprint("cus_", r.serial), meter
	sub := r.post(0, "/v1/subscriptions", "billing_mode[type]=flexible&customer="+r.customer+"&items[0][price]="+r.price(meter, price)+"&"+form)
	r.zero = time.Unix(sub.Created, 0)
	return sub
}

func (r *rig) insert(kind, payload string) (id int64) {
	r.Helper()
	r.serial++
	err := r.db.Pool().QueryRow(r.Context(), `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb, subject_kind => $3)`, fmt.Sprint(r.serial), payload, kind).Scan(&id)
	if err != nil {
		r.Fatal(err)
	}
	return id
}

func (r *rig) enqueue(value string, stamped time.Duration) int64 {
	r.Helper()
	return r.insert("usage", fmt.Sprintf(`{"customer": %q, "meter": %q, "value": %q, "timestamp": %d}`, r.customer, r.meter, value, r.zero.Add(stamped).Unix()))
}

func (r *rig) claim(id int64, at time.Duration) machine.Item {
	r.Helper()
	item := ok(r.store.Claim(r.Context(), machine.Claimer{Exporter: "stripe", Owner: "test"}, []int64{id}))[0]
	r.db.Exec(r, `UPDATE weir.deliveries SET first_attempt_at = $2 WHERE id = $1`, id, r.zero.Add(at))
	return item
}

func (r *rig) deliver(item machine.Item, at time.Duration) {
	r.Helper()
	r.sandbox.SetTime(r.zero.Add(at))
	if o := r.exporter.Deliver(r.Context(), []machine.Item{item}); o[0].Kind != exporter.Accepted {
		r.Fatalf("deliver: %+v", o)
	}
}

func (r *rig) accept(item machine.Item, at time.Duration) {
	ok(r.store.Accept(r.Context(), []machine.Acceptance{{Ref: item.Ref()}}))
	r.db.Exec(r, `UPDATE weir.deliveries SET accepted_at = $2 WHERE id = $1`, item.ID, r.zero.Add(at))
}

// send sends usage as a relay would have at that time.
func (r *rig) send(value string, stamped, at time.Duration) machine.Item {
	r.Helper()
	item := r.claim(r.enqueue(value, stamped), at)
	r.deliver(item, at)
	r.accept(item, at)
	return item
}

// compare compares the invoices when the first period is well over.
func (r *rig) compare(key stripe.Key, q feeds.Query) *invoice.Report {
	r.sandbox.SetTime(r.zero.Add(max(r.sandbox.Now().Sub(r.zero), day+6*hour)))
	records := fromstripe.Of(ok(stripe.New(stripe.Config{Key: key, URL: r.url})))
	if q.MaxRequests == 0 {
		q.MaxRequests = 100
	}
	return ok(invoice.Compare(r.Context(), scope.Config{DB: r.relay, Lane: "stripe", Records: records, Provider: records.InvoiceFeed()}, q))
}

// wants compares the customer's lines, oldest first, with texts that they must contain.
func (r *rig) wants(want ...string) {
	r.Helper()
	r.reports(r.compare("sk_test_weir", feeds.Query{Customer: r.customer}), want...)
}

func (r *rig) reports(report *invoice.Report, want ...string) {
	r.Helper()
	slices.SortStableFunc(report.Lines, func(a, b verdict.Result) int { return a.End.Compare(b.End) })
	var got []string
	for _, l := range report.Lines {
		text := fmt.Sprintf("%s %s/%s", l.Status, l.Quantity, l.Expected.Decimal)
		for _, c := range l.Causes {
			if text += fmt.Sprintf(" %s %s", c.Code, c.Quantity); c.Possible {
				text += "?"
			}
		}
		got = append(got, text+"."+l.Why+strings.Join(l.Notes, "; "))
	}
	if !slices.EqualFunc(got, want, strings.Contains) {
		r.Errorf("got  %q\nwant %q", got, want)
	}
}
