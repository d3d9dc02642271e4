package explain

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const day = 24 * time.Hour

// The billing period of the tests. Its windows are old enough to be removed.
var (
	begins = time.Now().UTC().Truncate(day).Add(-70 * day)
	ends   = begins.Add(30 * day)
)

// world is a database in which the tenants acme and beta are the customer cus_1.
type world struct {
	t    testing.TB
	db   *pgtest.DB
	pool *connect.Pool
}

func newWorld(t testing.TB) *world {
	db := pgtest.Migrated(t)
	w := &world{t, db, pgtest.Open(t, db.URL(), machine.SessionParameters())}
	w.exec(`INSERT INTO weir.meters (meter, aggregate, dimensions, mode, grace)
		SELECT *, 'test', '0' FROM (VALUES ('tokens', 'sum', '{model}'::text[]), ('calls', 'count', '{}'), ('seats', 'max', '{plan}'), ('users', 'unique', '{}'), ('stored', 'last', '{disk}')) m`)
	w.exec(`INSERT INTO weir.customers (tenant_key, customer) VALUES ('acme', 'cus_1'), ('beta', 'cus_1')`)
	w.exec(`INSERT INTO weir.edges (tenant_key, at) SELECT t, at FROM unnest('{acme,beta}'::text[]) t, unnest($1::timestamptz[]) at`, []time.Time{begins, ends})
	return w
}

func (w *world) exec(sql string, args ...any) {
	w.t.Helper()
	w.db.Exec(w.t, sql, args...)
}

// force runs a statement that weir's triggers would refuse.
func (w *world) force(sql string) {
	w.t.Helper()
	w.exec(`BEGIN; SET LOCAL session_replication_role = replica; ` + sql + `; COMMIT`)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// use records a row, so long after the period's start. of is its dimension and its key.
func (w *world) use(tenant, meter string, after time.Duration, value int, of string) {
	w.t.Helper()
	w.exec(`INSERT INTO weir.usage (tenant_key, meter, at, value, dimensions, key) VALUES ($1, $2, $3, $4, jsonb_build_object('model', $5::text, 'plan', $5::text, 'disk', $5::text), $5)`,
		tenant, meter, begins.Add(after), value, of)
}

// enqueue adds a producer's own item. fields is JSON that replaces parts of the payload.
func (w *world) enqueue(kind, ref string, after time.Duration, value int, fields, quarantine string) {
	w.t.Helper()
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, quarantine_reason, payload)
		VALUES ('own', $1, $2, 'test', '1', nullif($6, ''), jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', $4::int, 'timestamp', $3::timestamptz) || $5::text::jsonb)`,
		kind, ref, begins.Add(after), value, fields, quarantine)
}

// count counts all rows, and has their windows enqueue what they have.
func (w *world) count() {
	w.t.Helper()
	cutter := &pass.Cutter{DB: w.pool}
	for pass, more := 0, true; more || pass < 2; pass++ {
		done, err := cutter.Cut(w.t.Context())
		w.must(err)
		if more = done.More; pass == 0 {
			w.exec(`UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL AND held IS NULL`)
		}
	}
}

// send counts, and has the provider accept all pending items.
func (w *world) send() {
	w.t.Helper()
	w.count()
	var ids []int64
	w.must(w.db.Pool().QueryRow(w.t.Context(), `SELECT ARRAY(SELECT id FROM weir.deliveries WHERE open)`).Scan(&ids))
	store := machine.NewStore(w.pool, machine.DefaultPolicy())
	claimed, err := store.Claim(w.t.Context(), machine.Claimer{Exporter: "stripe", Owner: "relay"}, ids)
	w.must(err)
	var accepted []machine.Acceptance
	for i := range claimed {
		accepted = append(accepted, machine.Acceptance{Ref: claimed[i].Ref()})
	}
	_, err = store.Accept(w.t.Context(), accepted)
	w.must(err)
}

// sendInTime sends as if the period were just ending.
func (w *world) sendInTime() {
	w.t.Helper()
	w.send()
	w.force(fmt.Sprintf(`UPDATE weir.deliveries SET first_attempt_at = '%[1]s', accepted_at = '%[1]s' WHERE accepted_at IS NOT NULL`, ends.Format(time.RFC3339)))
}

// provider has the lines that it is given.
type provider struct {
	reconcile.Records
	feeds.Feed
	lines []feeds.Line
}

func (provider) Mode() string { return "test" }

func (provider) Usage(it *machine.Item) (ledger.Usage, bool) {
	e, problem := (&payload.Reader{Mode: "test"}).Read(payload.Item{Kind: it.SubjectKind, Mode: it.Mode, Payload: it.Payload})
	if problem != nil {
		return ledger.Usage{}, false
	}
	if e.Cancel != nil {
		target, ours := machine.ParseIdentifier(e.Cancel.Identifier)
		return ledger.Usage{Cancels: &target}, ours
	}
	return ledger.Usage{Customer: e.Customer, Meter: e.Meter, Value: decimal.RequireFromString(e.Value), At: time.Unix(e.Timestamp, 0)}, true
}

func (provider) MetersByEvent(context.Context) (map[string]reconcile.Meter, error) {
	meters := map[string]reconcile.Meter{"stored": {ID: "stored", Formula: ledger.Last}, "disks": {ID: "disks", Formula: ledger.Last},
		"events": {ID: "events", Formula: ledger.Count}}
	for _, name := range []string{"tokens", "calls", "seats", "users"} {
		meters[name] = reconcile.Meter{ID: name, Formula: ledger.Sum}
	}
	return meters, nil
}

func (p provider) Lines(context.Context, feeds.Query, *feeds.Budget) ([]feeds.Line, error) {
	return p.lines, nil
}

func (provider) Terms(context.Context, *feeds.Line, *feeds.Budget) (feeds.Terms, error) {
	return feeds.Terms{}, nil
}

// lineOf returns a line of the invoice in_1.
func lineOf(meter string, quantity int64) feeds.Line {
	fixed := ends.Add(time.Hour)
	return feeds.Line{Invoice: "in_1", Customer: "cus_1", Item: meter, MeterID: meter, Start: begins, End: ends, Quantity: decimal.NewFromInt(quantity), Drafted: fixed, Fixed: fixed}
}

// invoice compares lines and stores the results, as a relay does.
func (w *world) invoice(lines ...feeds.Line) {
	w.t.Helper()
	c := scope.Config{DB: w.pool, Lane: "stripe", Records: provider{}, Provider: provider{lines: lines}}
	report, err := invoice.Compare(w.t.Context(), c, feeds.Query{MaxRequests: 100})
	w.must(err)
	w.must(invoice.Store(w.t.Context(), c, report))
}

func configOf(databases ...Database) Config {
	return Config{Databases: databases, Patience: time.Minute, HeldFor: func(reason string) string { return reason },
		Lanes: map[string]Lane{"stripe": {Provider: "Stripe", Features: map[string]string{"chat": "tokens"}}}}
}

func (w *world) read(q Query) *Report {
	w.t.Helper()
	return read(w.t, configOf(Database{Pool: w.pool}), q)
}

// read returns a report, and checks the package's invariants.
func read(t testing.TB, c Config, q Query) *Report {
	t.Helper()
	r, err := Read(t.Context(), c, q)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range r.Bills {
		equal := func(what string, got, want decimal.Decimal) {
			t.Helper()
			if !got.Equal(want) {
				text, _ := json.Marshal(b)
				t.Errorf("%s: got %s, want %s in %s", what, got, want, text)
			}
		}
		equal("steps", b.Steps.after(b.Total), b.Sent)
		if b.Invoice != nil {
			equal("the invoice's steps", b.Invoice.Steps.after(b.Sent), b.Invoice.Quantity)
		}
		for _, shares := range [][]Share{b.Dimensions, b.Tenants, b.Databases} {
			if shares != nil {
				equal("shares", First(shares, 1)[0].Quantity, b.Total)
			}
		}
		var days decimal.Decimal
		for _, d := range b.Days {
			var hours decimal.Decimal
			for _, h := range d.Hours {
				if hours = hours.Add(h.Quantity); b.Detail != nil && b.Detail.Hour.Equal(h.Hour) {
					equal("the hour", b.Detail.Total, h.Quantity)
				}
			}
			if days = days.Add(d.Quantity); b.Level() {
				days = d.Quantity
			} else {
				equal("hours", hours, d.Quantity)
			}
		}
		equal("days", days, b.Total)
	}
	return r
}

// bills checks the ledgers of a report, each written like "tokens 10 held-3 = 7 late-1 = 6".
func bills(t testing.TB, r *Report, want ...string) {
	t.Helper()
	var got []string
	for _, b := range r.Bills {
		text := b.Meter + " " + written(b.Ledger)
		if b.Invoice != nil {
			text += strings.TrimPrefix(written(Ledger{Steps: b.Invoice.Steps, Sent: b.Invoice.Quantity}), "0")
		}
		got = append(got, text)
	}
	same(t, strings.Join(got, "\n"), strings.Join(want, "\n"))
}

func written(l Ledger) string {
	text := l.Total.String()
	for _, s := range l.Steps {
		text += " " + string(s.Code)
		if s.Quantity.IsPositive() {
			text += "+"
		}
		text += Number(s.Quantity)
	}
	return text + " = " + l.Sent.String()
}

// days writes the days of a bill that differ from the day before, each after its number.
func days(b *Bill) (text string) {
	var before decimal.Decimal
	for i, d := range b.Days {
		if !d.Quantity.Equal(before) {
			text += fmt.Sprintf(" %d:%s", i, d.Quantity)
		}
		if b.Level() {
			before = d.Quantity
		}
	}
	return strings.TrimSpace(text)
}

func same(t testing.TB, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("got:\n%v\nwant:\n%s", got, want)
	}
}

func says(t testing.TB, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("want %q in %v", want, got)
	}
}
