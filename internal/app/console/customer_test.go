package console

import (
	"encoding/csv"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	invoicefeeds "github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// billed gives the customer cus_Qa81 a period of usage by two tenants, and the invoice in_1PqX. It returns the period's start.
func (s *stripeSite) billed() (begins time.Time) {
	t := s.t
	begins = time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -33)
	ends := begins.AddDate(0, 0, 30)
	s.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, dimensions, mode, grace) VALUES ('tokens', 'sum', '{model}', 'test', '0'), ('seats', 'max', '{}', 'test', '0')`)
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('acme', 'cus_Qa81'), ('acme-labs', 'cus_Qa81')`)
	s.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) SELECT tenant_key, at FROM weir.customers, unnest($1::timestamptz[]) at`, []time.Time{begins, ends})
	cutter := &pass.Cutter{DB: pgtest.Open(t, s.db.URL(), machine.SessionParameters())}
	record := func(sql string, accepted time.Time) {
		s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at, value, dimensions) `+sql, begins)
		s.must(cutter.Cut(t.Context()))
		s.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
		s.must(cutter.Cut(t.Context()))
		s.db.Exec(t, `BEGIN; SET LOCAL session_replication_role = replica;
			UPDATE weir.deliveries SET state = 'accepted', attempts = 1, lease_token = 1, (first_attempt_at, accepted_at) = (SELECT at, at FROM (SELECT timestamptz '`+accepted.Format(time.RFC3339)+`' AS at) a) WHERE open; COMMIT`)
	}
	record(`
SELECT CASE n WHEN 3 THEN 'acme-labs' ELSE 'acme' END, 'tokens', $1::timestamptz + make_interval(days => d, hours => h, mins => 13 * n),
       (12 + d + (d * h) % 9) * (5 - n) / CASE WHEN d % 7 > 4 THEN 4 ELSE 1 END, jsonb_build_object('model', (ARRAY['large', 'small', 'embed'])[n])
  FROM generate_series(0, 29) d, generate_series(8, 16, 2) h, generate_series(1, 3) n
 UNION ALL
SELECT 'acme', 'seats', $1::timestamptz + interval '1 hour', 12, '{}'`, ends)
	record(`VALUES ('acme', 'seats', $1::timestamptz + interval '290 hours', 15, '{}')`, ends)
	var inTime int64
	s.must(nil, s.db.Pool().QueryRow(t.Context(), `SELECT sum(value) FROM weir.usage WHERE meter = 'tokens'`).Scan(&inTime))
	record(`VALUES ('acme', 'tokens', $1::timestamptz + interval '34 hours', 310, '{"model": "large"}')`, time.Now())
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload) VALUES
		('acme', 'import', 'test', '1', 'review', jsonb_build_object('customer', 'cus_Qa81', 'meter', 'tokens', 'value', 90, 'timestamp', $1::timestamptz + interval '34 hours'))`, begins)
	for meter, quantity := range map[string]int64{"tokens": inTime, "seats": 15} {
		r, lacks := verdict.Result{Meter: meter, Status: verdict.Equal}, 0
		r.Line = invoicefeeds.Line{Invoice: "in_1PqX", Customer: "cus_Qa81", Start: begins, End: ends, Quantity: decimal.NewFromInt(quantity)}
		if meter == "tokens" {
			r.Status, lacks = verdict.Differs, 400
			r.Causes = []verdict.Cause{
				{Code: verdict.Late, Quantity: decimal.NewFromInt(-310), Items: 1},
				{Code: verdict.Quarantined, Quantity: decimal.NewFromInt(-90), Items: 1},
			}
		}
		s.db.Exec(t, `
INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks, carried)
VALUES ('stripe', 'test', 'cus_Qa81', 'in_1PqX', $1, $1, $2, $3, $4, $5, jsonb_build_object('Line', jsonb_build_object('Fixed', $3::timestamptz + interval '1 hour')), $6::int, least($6::int, 310))`,
			meter, begins, ends, string(r.Status), r, lacks)
	}
	return begins
}

func TestCustomersPageLeadsFromTheInvoiceToTheRows(t *testing.T) {
	pgtest.Long(t)
	s := newStripeSite(t, "http.console.redact=key")
	begins := s.billed()
	s.get("/customer").is(http.StatusOK).has("Find out why")
	for _, name := range []string{"in_1PqX", "cus_Qa81", "acme-labs"} {
		first := s.reader().get("/search?q="+name).is(http.StatusOK).
			has("differs from what was used", "The invoice has 15, exactly what was used.", "Quarantined", "90 less", "Late", "310 less", "310 was carried over", "model=embed", "not the day's own peak")
		_, main, _ := strings.Cut(first.HTML, "<main")
		main, _, _ = strings.Cut(main, "</main>")
		for _, word := range []string{"window", "revision", "lane", " cut"} {
			if strings.Contains(strings.ToLower(textOf("<"+main)), word) {
				t.Errorf("the first screen says %q", word)
			}
		}
	}
	p := s.get("/customer?q=in_1PqX&meter=tokens&day=" + begins.AddDate(0, 0, 1).Format(time.DateOnly))
	p = s.get("/"+strings.TrimPrefix(p.find(`href="([^"#]*T10[^"#]*)#items"`), s.console.Settings.BasePath)).has("The hour from 10:00", "310 Accepted, too late", "90 Quarantined")
	s.get(p.Path+"&rows=true").has("10:13:00.000", "That makes 4 rows, which is all")

	for path, want := range map[string]string{"/search?q=1": "/items/1", "/search?q=nobody": "/items?q=nobody"} {
		if got := s.get(path).Path; got != want {
			t.Errorf("%s leads to %s, want %s", path, got, want)
		}
	}
	s.get("/customer?q=%3Cb%3E").is(http.StatusNotFound).has("named <b>.")
	s.get("/customer?q=nobody").is(http.StatusNotFound).has("knows no customer")
	s.get("/customer?q=acme&at=2001-01-01").is(http.StatusOK).has("has no usage in this period")
	for _, bad := range []string{"at=soon", "rows=true", "skip=x", "rows=perhaps", "hour=2026-01-01T00&skip=-1", "window=1"} {
		s.get("/customer?q=acme&" + bad).is(http.StatusBadRequest)
	}
}

func TestCustomersPageAsJSONAndCSV(t *testing.T) {
	s := newStripeSite(t, "http.console.redact=model")
	s.billed()
	var report explain.Report
	p := s.reader().get("/customer.json?q=in_1PqX").is(http.StatusOK)
	if err := json.Unmarshal([]byte(p.HTML), &report); err != nil || len(report.Bills) != 2 || report.Bills[1].Invoice.Steps[0].Code != explain.Late || strings.Contains(p.HTML, "large") {
		t.Errorf("want two bills, late usage and no hidden value: %v: %s", err, p.HTML)
	}
	for status, p := range map[int]*response{
		http.StatusForbidden: s.as().get("/customer.json?q=acme"), http.StatusNotFound: s.get("/customer.json?q=nobody"), http.StatusBadRequest: s.get("/customer.json"),
	} {
		var answer struct{ Error string }
		if err := json.Unmarshal([]byte(p.is(status).HTML), &answer); err != nil || answer.Error == "" {
			t.Errorf("status %d: %v: %s", status, err, p.HTML)
		}
	}

	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT '@SUM(A1)', 'a', mode, '1', payload FROM weir.outbox WHERE subject_ref = 'import'`)
	lines, err := csv.NewReader(strings.NewReader(s.get("/customer.csv?q=in_1PqX&meter=tokens").is(http.StatusOK).HTML)).ReadAll()
	s.must(nil, err)
	sums := map[string]decimal.Decimal{}
	for _, line := range lines[1:] {
		if quantity, err := decimal.NewFromString(line[9]); err == nil {
			sums[line[6]] = sums[line[6]].Add(quantity)
		}
		if strings.HasPrefix(line[8], "@") {
			t.Errorf("a spreadsheet would run %q", line[8])
		}
	}
	for _, level := range []string{"day", "hour", "dimensions", "tenant"} {
		if sums["total"].IsZero() || !sums[level].Equal(sums["total"]) {
			t.Errorf("%s: the lines don't add up: %v", level, sums)
		}
	}
	if !decimal.Sum(sums["total"], sums["difference"], sums["invoice_difference"]).Equal(sums["invoiced"]) {
		t.Errorf("the differences don't add up: %v", sums)
	}
}

func TestEventsOfAnInvoiceAsCSV(t *testing.T) {
	s := newStripeSite(t, "http.console.redact=model")
	s.billed()
	s.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		SELECT 'acme', '=1+1', mode, payload FROM weir.outbox WHERE subject_ref = 'import'`)
	page := s.get("/customer?q=in_1PqX").has("Export for the customer")
	page.find(`href="([^"]*/events.csv\?q=in_1PqX)"`)
	page.find(`href="([^"]*/events.csv\?all_columns=true&amp;q=in_1PqX)"`)
	s.get("/events.csv?q=in_1PqX&all_columns=perhaps").is(http.StatusBadRequest)
	s.as().get("/events.csv?q=in_1PqX").is(http.StatusForbidden)
	s.get("/events.csv?q=nobody").is(http.StatusNotFound)

	file := s.reader().get("/events.csv?q=in_1PqX&meter=tokens&all_columns=true").is(http.StatusOK).HTML
	if strings.Contains(file, "large") || !strings.Contains(file, ",event,'=1+1,90,90,0,") {
		t.Errorf("want no hidden value, and the reference as text: %s", file)
	}
	lines, err := csv.NewReader(strings.NewReader(file)).ReadAll()
	s.must(nil, err)
	var billed, invoiced decimal.Decimal
	for _, line := range lines[1:] {
		if line[5] != "" {
			billed = billed.Add(decimal.RequireFromString(line[5]))
		}
	}
	const invoicedSQL = `SELECT sum(value) - 310 FROM weir.usage WHERE meter = 'tokens'` // without the late row
	s.must(nil, s.db.Pool().QueryRow(t.Context(), invoicedSQL).Scan(&invoiced))
	if last := lines[len(lines)-1]; !billed.Equal(invoiced) || last[1] != "end" || strings.Contains(file, ",difference,") {
		t.Errorf("the events have %v, and the invoice %v. They end with %q", billed, invoiced, lines[len(lines)-3:])
	}

	file = s.reader().get("/events.csv?q=in_1PqX&meter=tokens").is(http.StatusOK).HTML
	lines, err = csv.NewReader(strings.NewReader(file)).ReadAll()
	s.must(nil, err)
	var listed decimal.Decimal
	for _, line := range lines[1:] {
		listed = listed.Add(decimal.RequireFromString(line[4]))
	}
	if !listed.Equal(invoiced) || strings.Contains(file, "large") || strings.Contains(file, "=1+1") {
		t.Errorf("the customer's file has %v, and the invoice %v. Want no hidden value and no unbilled item: %s", listed, invoiced, file)
	}
}

func TestCustomersPageCoversAllDatabases(t *testing.T) {
	s, eu, us := newSites(t, stoppedEntry)
	for _, db := range []*pgtest.DB{eu, us} {
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
			VALUES ('t', current_database(), 'test', '1', '{"customer": "cus_1", "meter": "m", "value": 4, "timestamp": 1773150000}')`)
	}
	for _, path := range []string{"/customer", "/db/us/customer"} {
		p := s.get(path+"?q=cus_1&hour=2026-03-10T13").is(http.StatusOK).has("are incomplete", "Database down can't be read", "8 used", "eu 4", "us 4")
		p.find(`href="(/ops/weir/db/eu/items/2)"`)
	}
}

func TestCustomersPageInABrowser(t *testing.T) {
	pgtest.Long(t)
	s := newStripeSite(t)
	begins := s.billed()
	tab := s.tab()
	s.check(tab, "/customer?q=in_1PqX")
	s.check(tab, "/customer?q=in_1PqX&meter=tokens&rows=true&hour="+begins.Add(34*time.Hour).Format("2006-01-02T15"))
	for _, width := range []int64{861, 1181} { // the menu has the least room at these
		tab.Look(width, "light")
		tab.Until(`document.documentElement.scrollWidth <= innerWidth`)
	}

	tab.NoScript()
	tab.Open(s.url("/customer"))
	tab.Fill("Customer, tenant or invoice", "acme")
	tab.Click("Explain")
	tab.Wait("The invoice of acme differs from what was used.")
	tab.Click("Only tokens")
	tab.Until(`location.search.includes("meter=tokens")`)
	tab.Click("The days as numbers")
	tab.Eval(`document.querySelectorAll(".hours a")[1].click(); true`, nil)
	tab.Wait("Choose an hour")
	tab.Eval(`document.querySelectorAll("section:has(#hours) .hours a")[1].click(); true`, nil)
	tab.Wait("The hour from 10:00")
	tab.Click("Show the single rows")
	tab.Wait("That makes 4 rows")
}

// This takes the manual's pictures of a customer's page, if make screenshots asks for them.
func TestCustomersPicture(t *testing.T) {
	folder := os.Getenv("WEIR_TEST_SHOTS")
	if folder == "" {
		t.Skip("make screenshots runs it")
	}
	s := newStripeSite(t, "home=production")
	s.billed()
	tab := s.tab()
	tab.Open(s.url("/customer?q=in_1PqX"))
	tab.Wait("production", "differs from what was used")
	for theme, file := range map[string]string{"light": "customer.png", "dark": "customer-dark.png"} {
		tab.Look(1440, theme)
		tab.Picture(filepath.Join(folder, file))
	}
}
