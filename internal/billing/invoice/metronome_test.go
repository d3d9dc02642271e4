package invoice_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/internal/billing/frommetronome"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

const week = 7 * day

// contracted is a rig with Metronome. Weekly contracts began ten days ago, so the first invoice is finalized, and the present is
// well inside the second period. Durations count from that beginning.
type contracted struct {
	*rig
	m        *sandbox.Sandbox
	exporter *metronome.Exporter
	clock    atomic.Int64
	tokens   string // a metric
}

func newContracted(t *testing.T, rules sandbox.Invoicing, uses ...metronome.Use) *contracted {
	t.Parallel()
	r := &contracted{rig: &rig{T: t, zero: time.Now().UTC().Truncate(hour).Add(-10 * day), meter: "tokens"}}
	r.useDatabase(pgtest.Migrated(t))
	r.m = sandbox.New(sandbox.Config{Clock: func() time.Time { return time.Unix(r.clock.Load(), 0) }, Invoicing: rules, PageSize: 2})
	r.tokens = r.m.AddMetric(sandbox.Summing("tokens"))
	server := httptest.NewServer(r.m)
	t.Cleanup(server.Close)
	settings := metronome.Defaults()
	settings.URL, settings.Mode, settings.Token = server.URL, "test", exporter.NewSecret(sandbox.Token)
	r.exporter = ok(metronome.NewFor(*settings, uses))
	return r
}

func (r *contracted) at(d time.Duration) { r.clock.Store(r.zero.Add(d).Unix()) }

// contract gives a new customer, with the alias r.customer, a contract for some products. It returns the customer's id.
func (r *contracted) contract(c sandbox.Contract, rates []sandbox.Rate, products ...sandbox.Product) string {
	r.at(0)
	r.serial++
	r.customer = fmt.Sprint("acme", r.serial)
	c.Customer = r.m.AddCustomer(sandbox.Customer{Aliases: []string{"old_" + r.customer, r.customer}})
	for _, p := range products {
		if p.Metric == "" {
			p.Metric = r.tokens
		}
		id := r.m.AddProduct(p)
		for _, rate := range append([]sandbox.Rate{{From: r.zero, Entitled: true, Price: 3}}, rates...) {
			rate.Card, rate.Product = r.customer, id
			r.m.AddRate(rate)
		}
	}
	c.Card, c.From, c.Schedule = r.customer, r.zero, sandbox.Schedule{Frequency: "WEEKLY", Day: "CONTRACT_START"}
	r.m.AddContract(c)
	return c.Customer
}

// send sends usage as a relay would have at that time.
func (r *contracted) send(customer, value, model string, stamped, at time.Duration) {
	r.Helper()
	const payload = `{"customer": %q, "meter": %q, "value": %q, "timestamp": %d, "dimensions": {"model": %q}}`
	r.sendItem(r.insert("usage", fmt.Sprintf(payload, customer, r.meter, value, r.zero.Add(stamped).Unix(), model)), at)
}

func (r *contracted) sendItem(id int64, at time.Duration) {
	r.Helper()
	item := r.claim(id, at)
	item.ClaimedAt = r.zero.Add(at)
	if r.at(at); r.exporter.Deliver(r.Context(), []machine.Item{item})[0].Kind != exporter.Accepted {
		r.Fatalf("item %d isn't accepted", id)
	}
	r.accept(item, at)
}

func (r *contracted) config() scope.Config {
	r.clock.Store(time.Now().Unix())
	return scope.Config{DB: r.relay, Lane: "stripe", Records: environment.Of(r.exporter).Records(), Provider: frommetronome.Of(r.exporter).InvoiceFeed()}
}

func (r *contracted) keeper(allowance int, carry ...string) *invoice.Keeper {
	records := frommetronome.Of(r.exporter)
	reads := ok(reconcile.New(reconcile.Config{DB: r.relay, Exporter: "stripe", Records: records, Allowance: allowance})).Lender()
	return &invoice.Keeper{DB: r.relay, Lane: "stripe", Records: records, Feed: records.InvoiceFeed, Reads: reads, Interval: time.Microsecond, CarryForward: carry}
}

// round runs a round in the present, and returns its problem and the number of its requests.
func (r *contracted) round(k *invoice.Keeper) (string, int) {
	r.Helper()
	reads := []string{sandbox.ListCustomers, sandbox.ListContracts, sandbox.ListProducts, sandbox.ListInvoices, sandbox.GetInvoice}
	r.clock.Store(time.Now().Unix())
	r.due()
	before := r.m.Requests(reads...)
	return ok(k.RunIfDue(r.Context())).Problem, r.m.Requests(reads...) - before
}

// dayPasses lets the keeper believe that it has last asked about each customer two days ago.
func (r *contracted) dayPasses() {
	r.db.Exec(r, `
		UPDATE weir.reconcilers
		   SET invoices_progress = jsonb_set(invoices_progress, '{position,visits}',
		       (SELECT jsonb_object_agg(key, value || jsonb_build_object('read', now() - interval '2 days')) FROM jsonb_each(invoices_progress #> '{position,visits}')))`)
}

// However Metronome divides, converts or rounds a line, it is compared with the usage of all the customer's names.
func TestMetronomeLines(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{Summaries: true})
	only := func(model string) string {
		m := sandbox.Summing("tokens")
		m.Properties = append(m.Properties, sandbox.Filter{Name: "model", In: []string{model}})
		return r.m.AddMetric(m)
	}
	a, b, counts := only("a"), only("b"), r.m.AddMetric(sandbox.Metric{Name: "n", Aggregation: "COUNT", EventTypes: sandbox.Filter{In: []string{"tokens"}}})
	payer := r.m.AddCustomer(sandbox.Customer{})
	thirds, hundreds := &sandbox.Conversion{Factor: 3, Operation: "DIVIDE"}, &sandbox.Conversion{Factor: 100, Operation: "DIVIDE"}
	up, down, half := &sandbox.Rounding{Method: "ROUND_UP"}, &sandbox.Rounding{Method: "ROUND_DOWN"}, &sandbox.Rounding{Method: "ROUND_HALF_UP"}
	models, tiers := []string{"model"}, []sandbox.Rate{{From: r.zero.Add(day), Entitled: true, Tiers: []sandbox.Tier{{Size: 7, Price: 2}, {Price: 1}}}}
	type products = []sandbox.Product
	cases := []struct {
		name     string
		contract sandbox.Contract
		rates    []sandbox.Rate
		products products
		late     string // besides 130 of model a and 100 of model b
		want     []string
	}{
		{name: "plain", products: products{{}}, want: []string{"equal 230/230."}},
		{name: "divided", contract: sandbox.Contract{Prepaid: 100, Payer: payer}, rates: tiers, products: products{{PricingGroup: models, Conversion: thirds}},
			want: []string{"equal 230/230.the invoice shows 76.6"}},
		{name: "multiplied", products: products{{Conversion: &sandbox.Conversion{Factor: 0.001, Operation: "MULTIPLY"}}}, late: "0.5", want: []string{"differs 230/230.5 late -0.5."}},
		{name: "late, but rounded away", products: products{{Conversion: hundreds, Rounding: up}}, late: "70", want: []string{"equal 300/300."}},
		{name: "late, and rounded up", products: products{{Conversion: hundreds, Rounding: up}}, late: "71", want: []string{"differs 300/301 late -71."}},
		{name: "rounded down", products: products{{Conversion: hundreds, Rounding: down}}, late: "70", want: []string{"differs 200/300 late -70."}},
		{name: "rounded to the nearest", products: products{{Conversion: hundreds, Rounding: half}}, late: "20", want: []string{"differs 200/250 late -20."}},
		{name: "rounded for each group", products: products{{Conversion: hundreds, Rounding: up, PresentationGroup: models}}, want: []string{"equal 300/230."}},
		{name: "late, and perhaps rounded away", products: products{{Conversion: hundreds, Rounding: up, PresentationGroup: models}}, late: "1", want: []string{"not_compared 300/0.some usage came late"}},
		{name: "a metric for each model", products: products{{Metric: a}, {Metric: b}}, want: []string{"equal 230/230."}},
		{name: "a model without a price", products: products{{Metric: b}}, want: []string{"not_compared 100/0.weir recorded 230, but the invoice may rightly differ, since the line's billable metrics count only"}},
		{name: "another aggregation", products: products{{Metric: counts}}, want: []string{`not_compared 2/0.the billable metric "n" doesn't take the SUM`}},
		{name: "a day without a rate", rates: []sandbox.Rate{{From: r.zero.Add(day)}, {From: r.zero.Add(2 * day), Entitled: true}}, products: products{{}},
			want: []string{"equal 130/130.", "equal 100/100."}},
	}
	var names []string
	for _, c := range cases {
		id := r.contract(c.contract, c.rates, c.products...)
		names = append(names, r.customer)
		r.send("old_"+r.customer, "130", "a", 0, hour)
		r.send(id, "100", "b", week-time.Second, week+23*hour)
		if r.send(r.customer, "1000", "a", week, week); c.late != "" {
			r.send(r.customer, c.late, "a", 3*day, week+25*hour)
		}
	}
	for i, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			(&rig{T: t}).reports(ok(invoice.Compare(t.Context(), r.config(), feeds.Query{Customer: names[i], Since: r.zero, MaxRequests: 100})), c.want...)
		})
	}
	all := ok(invoice.Compare(t.Context(), r.config(), feeds.Query{Since: r.zero, MaxRequests: 100}))
	if len(all.Lines) != len(cases)+1 || all.Incomplete != "" || slices.ContainsFunc(all.Lines, func(l verdict.Result) bool { return l.Customer == payer }) {
		t.Errorf("want each line once, and no consolidated copy: %+v", all)
	}
	r.reports(ok(invoice.Compare(t.Context(), r.config(), feeds.Query{Invoice: all.Lines[0].Invoice, MaxRequests: 100})), cases[0].want...)
}

// Regenerating takes late usage in. What was carried before is taken back, so the invoices add up to the usage.
func TestRegeneratedInvoiceBillsOnce(t *testing.T) {
	for _, byRelay := range []bool{true, false} {
		t.Run(fmt.Sprint("by relay ", byRelay), func(t *testing.T) {
			r := newContracted(t, sandbox.Invoicing{})
			id := r.contract(sandbox.Contract{}, nil, sandbox.Product{})
			r.send(r.customer, "100", "a", hour, hour)
			r.send(r.customer, "5", "a", day, week+25*hour)
			k := r.keeper(0)
			if byRelay {
				k.CarryForward = []string{"tokens"}
			}
			settle := func(open, carried string) {
				t.Helper()
				if r.round(k); !byRelay {
					if err := r.apply(ok(invoice.PlanCarry(t.Context(), r.config(), &r.unsettled(open)[0], &feeds.Budget{Max: 20}))); err != nil {
						t.Fatal(err)
					}
				}
				r.sendItem(slices.Max(r.carried(carried)), time.Since(r.zero))
				r.dayPasses()
				r.round(k)
				r.unsettled()
			}
			settle("5 late", "5")

			first := r.m.Invoices(id)[0].ID
			if err := r.m.Void(first); err != nil {
				t.Fatal(err)
			}
			r.dayPasses()
			if !byRelay { // a relay would take the carry back at once
				r.round(k)
				r.unsettled("-5 void", "105 void")
			}

			ok(r.m.Regenerate(first))
			r.dayPasses()
			settle("-5 regenerated", "5 -5")
			var total float64
			for _, in := range r.m.Invoices(id) {
				if in.Status != "VOID" {
					total += *in.Items[0].Quantity
				}
			}
			s := ok(store.Summarize(t.Context(), r.relay))[0]
			if lines := ok(store.List(t.Context(), r.relay, store.Filter{Customer: r.customer})); total != 105 || s.Equal != 1 || s.NotCompared != 0 || len(lines) != 2 {
				t.Errorf("%v is billed: %+v, %+v", total, s, lines)
			}
		})
	}
}

// A carry reads the invoice again, and leaves alone what is billed by now, or would get another price.
func TestMetronomeCarryIsRefused(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{})
	want := map[string]string{}
	late := func(why string, c sandbox.Contract, p sandbox.Product) string {
		id := r.contract(c, nil, p)
		r.send(r.customer, "5", "a", day, week+25*hour)
		want[id] = why
		return id
	}
	late("depends on the usage's dimensions", sandbox.Contract{}, sandbox.Product{PricingGroup: []string{"model"}})
	late("rounds the usage", sandbox.Contract{}, sandbox.Product{Rounding: &sandbox.Rounding{Method: "ROUND_UP"}})
	late("no subscription that would bill", sandbox.Contract{To: r.zero.Add(week)}, sandbox.Product{})
	id := late("replaces it", sandbox.Contract{}, sandbox.Product{})
	r.round(r.keeper(0))
	lines, first := r.unsettled("5 late", "5 late", "5 late", "5 late"), r.m.Invoices(id)[0].ID
	if err := r.m.Void(first); err != nil {
		t.Fatal(err)
	}
	ok(r.m.Regenerate(first))
	for i, l := range lines {
		if plan := ok(invoice.PlanCarry(t.Context(), r.config(), &lines[i], &feeds.Budget{Max: 20})); !strings.Contains(plan.Refused, want[l.Customer]) {
			t.Errorf("refused for %q, want %q", plan.Refused, want[l.Customer])
		}
	}
}

// Rounds ask only about the lane's customers, go on where rights or requests have ended, and then rest.
func TestKeeperVisitsCustomers(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{})
	r.contract(sandbox.Contract{}, nil, sandbox.Product{}) // another program reports for it
	for range 3 {
		id := r.contract(sandbox.Contract{}, nil, sandbox.Product{})
		r.send(r.customer, "100", "a", hour, hour)
		r.send(id, "1", "a", hour, hour)
	}
	r.m.Refuse(http.StatusForbidden, sandbox.ListInvoices)
	hourly := r.keeper(0)
	hourly.Interval = hour
	if problem, reads := r.round(hourly); !strings.Contains(problem, feeds.ErrPermission.Error()) || reads != 2 {
		t.Errorf("%d requests: %s", reads, problem)
	}
	if r.text(`SELECT (invoices_next_at <= now() + interval '3 minutes')::text FROM weir.reconcilers`) != "true" {
		t.Error("the permission isn't tried again soon")
	}
	r.m.Refuse(0, sandbox.ListInvoices)
	if problem, reads := r.round(r.keeper(12)); !strings.Contains(problem, "read_allowance") || reads != 7 {
		t.Errorf("%d requests: %s", reads, problem)
	}
	k := r.keeper(0)
	r.round(k)
	if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.Equal != 3 || s.NotCompared+s.Unsettled != 0 || s.Problem != "" {
		t.Errorf("%+v", s)
	}
	k.Interval = hour
	r.send("old_"+r.customer, "7", "a", day, week+2*day)
	if problem, reads := r.round(k); problem != "" || reads != 0 {
		t.Errorf("%d requests, although no invoice is due: %s", reads, problem)
	}
	r.unsettled("7 late")
}

// If Metronome leaves out a line without usage, what comes late is found as usage without a line.
func TestMetronomeUsageWithoutALine(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{OmitZeros: true})
	r.contract(sandbox.Contract{}, nil, sandbox.Product{})
	r.send(r.customer, "1", "a", week+day, week+day)
	r.send("old_"+r.customer, "5", "a", day, week+2*day)
	r.send("nobody", "9", "a", day, day)
	k := r.keeper(0)
	k.Answers = []string{"no_subscription"}
	r.round(k)
	if err := r.apply(ok(invoice.PlanCarry(t.Context(), r.config(), &r.unsettled("5 no_line")[0], &feeds.Budget{Max: 20}))); err != nil {
		t.Fatal(err)
	}
	r.carried("5")
	r.round(k)
	r.unsettled()
	if lines := ok(store.List(t.Context(), r.relay, store.Filter{Customer: "nobody"})); len(lines) != 1 || !strings.Contains(lines[0].Why, "no subscription") {
		t.Errorf("%+v", lines)
	}
}

// Each database may know the customer by another name. Only the second has any item for the other customer.
func TestMetronomeWithSeveralDatabases(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{Grace: -1})
	id, first, second := r.contract(sandbox.Contract{}, nil, sandbox.Product{}), r.db, pgtest.Migrated(t)
	r.send(r.customer, "100", "a", hour, hour)
	k := r.keeper(0)
	k.Databases = []scope.Database{{Label: "eu", DB: relaytest.Pool(t, first)}, {Label: "us", DB: relaytest.Pool(t, second)}}
	r.useDatabase(second)
	r.send(id, "20", "a", hour, hour)
	r.contract(sandbox.Contract{}, nil, sandbox.Product{})
	r.send(r.customer, "3", "a", hour, week+hour)
	r.useDatabase(first)
	r.round(k)
	if s := ok(store.Summarize(t.Context(), first.Pool()))[0]; r.unsettled("3 less_at_provider") == nil || s.Equal != 1 {
		t.Errorf("%+v", s)
	}
}

// Metronome cuts exactly at a bound, so a window that begins there is in the later period, wherever weir had its edges.
func TestMetronomeWindowAtABound(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{})
	r.contract(sandbox.Contract{}, nil, sandbox.Product{})
	r.send(r.customer, "100", "a", hour, hour)
	r.send(r.customer, "2", "a", week, week+hour)
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test')`)
	r.db.Exec(t, `
		INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted, revision, first_at, last_at, billed_at)
		VALUES ('usage', $1, 'tokens', $2, '{}', $3, 'sum', 1, 2, 2, 2, 1, $2, $2, $2)`, r.customer, r.zero.Add(week), r.zero.Add(week+hour))
	r.round(r.keeper(0))
	if r.unsettled(); ok(store.Summarize(t.Context(), r.relay))[0].Equal != 1 {
		t.Error("the line isn't equal")
	}
}

func TestMetronomeUsageWithoutARateIsNotCarried(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{})
	rates := []sandbox.Rate{{From: r.zero.Add(day)}, {From: r.zero.Add(3 * day), Entitled: true, Price: 3}}
	r.contract(sandbox.Contract{}, rates, sandbox.Product{})
	r.send(r.customer, "200", "a", 2*day, 2*day)
	r.send(r.customer, "5", "a", 2*day, week+2*day)
	r.round(r.keeper(0))
	line := &r.unsettled("205 no_line")[0]
	if plan := ok(invoice.PlanCarry(t.Context(), r.config(), line, &feeds.Budget{Max: 20})); plan.Refused == "" || !line.Missed().IsZero() {
		t.Errorf("%s is advised: %+v", line.Missed(), plan.Decision)
	}
}

// Late usage waits for the open line to get cheaper, and weir asks about that only every few days. If the contract
// ends meanwhile, the daily visit of the customer ends the wait.
func TestEndOfAContractEndsAWait(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{})
	dearer := sandbox.Rate{From: r.zero.Add(week), Entitled: true, Price: 4}
	id := r.contract(sandbox.Contract{}, []sandbox.Rate{dearer}, sandbox.Product{})
	r.send(r.customer, "300", "a", day, day)
	r.send(r.customer, "700", "a", day, 9*day)
	k := r.keeper(0, "tokens")
	k.Interval = hour
	k.WriteOffUpTo = map[string]decimal.Decimal{"tokens": decimal.NewFromInt(1000)}
	r.round(k)
	r.hasBooks(books{Waiting: 700})

	r.dayPasses()
	if _, requests := r.round(k); requests > 4 {
		t.Errorf("%d requests, although the contract is unchanged", requests)
	}

	if err := r.m.EndContract(r.m.Invoices(id)[0].Contract, r.zero.Add(8*day)); err != nil {
		t.Fatal(err)
	}
	r.dayPasses()
	r.round(k)
	r.hasBooks(books{Asked: 700})
}
