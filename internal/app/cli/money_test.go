package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// hold is a story in which a kind of problem keeps usage from its invoice. Its customer is cus_NAME. In its SQL, $name
// is that name.
type hold struct {
	code, name string
	meter      string // of the customer's subscription; defaults to tokens
	table      string // the entry in usage.tables of the table NAME, if it has one

	// before runs until the first usage is sent, and after from then on.
	before, after step
	amount        string           // "" if weir can't know it
	severity      problem.Severity // defaults to a ticket

	button, enters string // the answer in the console,
	answer         step   // or elsewhere
	invoiced       int    // in all, in the end
}

type step func(d *invoicedDay, name string)

// commits returns a step that commits each statement.
func commits(statements ...string) step {
	return func(d *invoicedDay, name string) {
		for _, sql := range statements {
			d.db.Exec(d.t, strings.ReplaceAll(sql, "$name", name))
		}
	}
}

// answers returns a step that confirms a command, if its preview finds anything to do.
func answers(command string) step {
	return func(d *invoicedDay, name string) {
		args := strings.Fields(strings.ReplaceAll(command, "$name", name))
		var preview struct{ Token string }
		if json.Unmarshal([]byte(d.run(append(args, "--json")...).stdout), &preview) == nil && preview.Token != "" {
			d.run(args[0], "--yes", "--token", preview.Token, "--reason", "looked into it")
		}
	}
}

func enqueues(at time.Duration, value int) step {
	return func(d *invoicedDay, name string) { d.enqueueTokens(at, name, value) }
}

const (
	eventsTable = "at: at, meters: {tokens: {value: n}}"
	heldBack    = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
		VALUES ('$name', '$name', 'test', '$name', jsonb_build_object('customer', 'cus_$name', 'meter', 'tokens', 'value', 77, 'timestamp', now()))`
	bothWays = `DO $$ BEGIN FOR i IN 1..30 LOOP
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		VALUES ('$name', i, 'test', jsonb_build_object('customer', 'cus_$name', 'meter', 'seats', 'value', i, 'timestamp', now()));
		INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_$name', 'seats', i);
		COMMIT;
	END LOOP; END $$`
)

// holdsOfUsage keep usage from being sent.
var holdsOfUsage = []hold{
	{code: "reason.items", name: "reviewed", after: commits(heldBack), amount: "77",
		answer: answers("requeue --tenant $name"), invoiced: 77},
	{code: "queue.items", name: "suspect", after: commits(heldBack), amount: "77",
		answer: answers("requeue --tenant $name"), invoiced: 77},

	{code: "held.no_customer", name: "nameless", meter: "words",
		after:  commits(`INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('$name', 'words', 125)`),
		amount: "125", button: "set customer", enters: "cus_nameless", invoiced: 125},
	{code: "held.unknown_meter", name: "misspelt",
		after:  commits(`INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_$name', 'tokns', 9), ('cus_$name', 'tokens', 4)`),
		amount: "9", button: "write off", invoiced: 4},
	{code: "held.tenant_key_invalid", name: "unseen",
		after:  commits(`INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_$name' || chr(8203), 'tokens', 11), ('cus_$name', 'tokens', 4)`),
		amount: "11", button: "write off", invoiced: 4},
	{code: "held.two_ways", name: "repeated", meter: "seats", after: commits(bothWays),
		amount: "465", button: "bill once", invoiced: 465},
	{code: "usage.forgotten", name: "delayed",
		before: commits(`INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_$name', 'tokens', 4, now() - interval '3 hours')`),
		after: commits(`UPDATE weir.usage_memory SET since = now() - interval '2 hours'`,
			`SELECT weir.record_usage(tenant_key, meter, 17, 'late', at) FROM weir.usage WHERE tenant_key = 'cus_$name'`),
		amount: "17", button: "bill", invoiced: 21},
	{code: "usage.max_value", name: "enormous",
		after:  commits(`INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_$name', 'tokens', 4), ('cus_$name', 'tokens', 950)`),
		amount: "950", button: "bill", invoiced: 954},
	{code: "usage.drift", name: "changed",
		before: func(d *invoicedDay, name string) {
			d.db.Exec(d.t, `CREATE TABLE calls (id int PRIMARY KEY, tenant_key text, meter text, value int, at timestamptz)`)
			d.run("usage", "attach", "public.calls", "--apply").wants(exitOK)
			d.db.Exec(d.t, `INSERT INTO calls VALUES (1, $1, 'tokens', 100, now() - interval '2 hours')`, "cus_"+name)
		},
		after: commits(`UPDATE calls SET value = 120`), amount: "20", button: "bill the difference", invoiced: 120},

	{code: "tables.loaded", name: "restored", table: eventsTable,
		after:  commits(`SET LOCAL session_replication_role = replica; INSERT INTO $name (n) VALUES (36)`),
		amount: "36", button: "bill", invoiced: 36},
	{code: "tables.old", name: "measured", table: eventsTable,
		before: commits(`INSERT INTO $name (n) SELECT 1 FROM generate_series(1, 30)`), after: commits(`UPDATE $name SET n = 20`),
		amount: "570", button: "bill", invoiced: 600},
	{code: "tables.lowered", name: "rescaled", table: eventsTable,
		before: commits(`INSERT INTO $name (n) SELECT 20 FROM generate_series(1, 30)`), after: commits(`UPDATE $name SET n = 1`),
		amount: "570", button: "bill", invoiced: 600},
	{code: "tables.reinserted", name: "resaved", table: eventsTable,
		before: commits(`INSERT INTO $name (n) VALUES (300), (300)`),
		after:  commits(`WITH gone AS (DELETE FROM $name RETURNING *) INSERT INTO $name (n, at) SELECT n, at FROM gone`),
		amount: "600", button: "dismiss", invoiced: 600},
	{code: "tables.reset", name: "counted", table: "rows: restarting_counters, meters: {tokens: {value: n}}",
		before: commits(`INSERT INTO $name (n) VALUES (53)`), after: commits(`UPDATE $name SET n = 29`),
		amount: "29", button: "bill", invoiced: 82},
	{code: "tables.invalid", name: "ownerless", table: eventsTable,
		after:  commits(`INSERT INTO $name (account, n) VALUES (NULL, 13), (DEFAULT, 4)`),
		amount: "13", button: "dismiss", invoiced: 4},
	{code: "tables.unreadable", name: "divided", table: "at: at, meters: {tokens: {value: 100 / n}}",
		after: commits(`INSERT INTO $name (n) VALUES (0)`), severity: problem.Page,
		answer: func(d *invoicedDay, name string) {
			commits(`UPDATE $name SET n = 4`)(d, name)
			d.run("migrate", "up")
		}, invoiced: 25},

	{code: "payers.two_subscriptions", name: "twice",
		before: func(d *invoicedDay, name string) { d.subscribe(time.Second, name, "flexible", "tokens") },
		after:  enqueues(time.Hour, 600), amount: "600",
		answer: func(d *invoicedDay, name string) {
			if running := d.ask(time.Since(d.zero), http.MethodGet, "/v1/subscriptions?customer=cus_"+name, "").Data; len(running) > 1 {
				d.ask(time.Since(d.zero), http.MethodDelete, "/v1/subscriptions/"+running[0].ID, "")
			}
		}, invoiced: 600},
}

// holdsOfInvoices are about the invoices of a day that has ended.
var holdsOfInvoices = []hold{
	{code: "invoice.differs", name: "late", before: enqueues(time.Hour, 100), after: enqueues(3*time.Hour, 7),
		amount: "7", button: "carry forward", invoiced: 107},
	{code: "invoice.uninvoiced", name: "gone", before: enqueues(time.Hour, 45),
		after: func(d *invoicedDay, name string) {
			running := d.ask(3*time.Hour, http.MethodGet, "/v1/subscriptions?customer=cus_"+name, "").Data
			d.ask(3*time.Hour, http.MethodDelete, "/v1/subscriptions/"+running[0].ID, "")
		},
		amount: "45", button: "write off as waived"},
	{code: "invoice.free_or_owed", name: "stranger", meter: "words", before: enqueues(90*time.Minute, 500),
		amount: "500", button: "write off as settled by hand"},
}

// notPlayed has the other kinds that hold money, by the reason why they have no story here.
var notPlayed = map[string]string{
	"It needs several databases.": `held.name_unchecked held.same_name held.tenant_moved held.tenant_shared held.tenant_unchecked`,
	"It takes no answer, and ends with a lock, a fault or an outage.": `held.item_locked held.item_refused held.window_locked
		held.no_meter tables.locked tables.late tables.pending tables.approved usage.source`,
	"Its answer is a setting or the application's data, so giving it twice is giving it once.": `held.meter_question meters.question
		payers.not_paying payers.unnamed subscription.held tables.unpriced tables.unrecorded usage.no_meters`,
	"Its answer is a new price at Stripe, as in TestAdviceAboutAReplacedMeterEndsInARightBill.": `payers.meter_replaced`,
	"It needs a level or a peak, whose invoice is no sum.":                                      `held.future tables.level tables.resized usage.levels_held usage.same_key`,
	"Outputs show it as a part of invoice.free_or_owed.":                                        `payers.no_price payers.no_subscription`,
	"It is found, shown and written off like held.tenant_key_invalid.": `held.* held.invalid held.item_exists held.late_edge
		held.max_series held.mixed_dimensions held.reported_before held.too_many_digits`,
	"It is found, shown and settled like tables.loaded or tables.invalid.": `tables.missed tables.unknown tables.untraced`,
	"It is found, shown and settled like invoice.differs.": `invoice.billed_twice invoice.draft invoice.dropped invoice.late
		invoice.meter_replaced invoice.no_line invoice.no_price invoice.no_subscription invoice.refund invoice.unprorated invoice.void`,
}

func TestEveryKindThatHoldsMoneyHasAStory(t *testing.T) {
	told := map[string]int{}
	for _, h := range slices.Concat(holdsOfUsage, holdsOfInvoices) {
		told[h.code]++
	}
	for _, codes := range notPlayed {
		for code := range strings.FieldsSeq(codes) {
			told[code]++
		}
	}
	for _, k := range problem.Catalogue() {
		if k.Money && told[k.Code] != 1 {
			t.Errorf("%s holds money: give it either one story or one reason in notPlayed", k.Code)
		}
		if k.Money {
			delete(told, k.Code)
		}
	}
	for code := range told {
		t.Errorf("%s is no kind that holds money", code)
	}
}

// Each hold is shown once, with its amount and one severity, in all outputs. It is answered twice, and billed once. The
// stories of a list share a database and a relay.
func TestHeldMoneyIsShownOnceAndBilledOnce(t *testing.T) {
	pgtest.Long(t)
	t.Run("usage", func(t *testing.T) {
		d := newFirstDay(t, "")
		d.begin(holdsOfUsage, "meters: {tokens: {max_value: 900}, seats: {}, words: {customers: table}}")
		d.run("run", "--once", "--flush")
		d.take(holdsOfUsage, func(h hold) step { return h.after })
		d.run("run", "--once", "--flush")
		d.run("run", "--once")
		d.settle(holdsOfUsage)
	})
	t.Run("invoices", func(t *testing.T) {
		d := newInvoicedDay(t, sandbox.Readings{})
		d.begin(holdsOfInvoices, "")
		d.sendAt(2 * time.Hour)
		d.take(holdsOfInvoices, func(h hold) step { return h.after })
		d.compareNow()
		d.compareNow()
		d.settle(holdsOfInvoices)
	})
}

// begin sets the stories up, and takes their first steps.
func (d *invoicedDay) begin(holds []hold, meters string) {
	var tables []string
	for _, h := range holds {
		d.subscribe(0, h.name, "flexible", cmp.Or(h.meter, "tokens"))
		if h.table != "" {
			commits(`CREATE TABLE $name (id serial PRIMARY KEY, account text DEFAULT 'cus_$name', n int,
				at timestamptz DEFAULT clock_timestamp() - interval '3 hours')`)(d, h.name)
			tables = append(tables, h.name+": {tenant: account, "+h.table+"}")
		}
	}
	if meters != "" {
		d.configure("usage: {" + meters + ", tables: {" + strings.Join(tables, ", ") + "}}")
		d.run("migrate", "up").wants(exitOK)
	}
	d.take(holds, func(h hold) step { return h.before })
	if meters != "" {
		d.sandbox.SetTime(time.Now())
	}
}

func (d *invoicedDay) take(holds []hold, which func(hold) step) {
	for _, h := range holds {
		if step := which(h); step != nil {
			step(d, h.name)
		}
	}
}

// settle checks the outputs, gives each answer twice, and checks the invoices.
func (d *invoicedDay) settle(holds []hold) {
	unhurried := *d.cli // its relay would otherwise ask the provider without a pause
	unhurried.env = append(slices.Clone(d.env), "WEIR_RECONCILE_INTERVAL=1h")
	w := watchRelay(&unhurried)
	seen := w.outputs()
	for _, h := range holds {
		seen.showOnce(d.t, h)
	}
	for _, h := range holds {
		for again := range 2 {
			if h.answer != nil {
				h.answer(d, h.name)
			} else {
				w.press(seen.caseOf(h.code), h, again > 0)
			}
		}
	}
	queue := w.get(w.console + "/queue")
	for _, h := range holds {
		if h.button != "" && strings.Contains(queue, `data-code="`+h.code+`"`) {
			d.t.Errorf("the queue still has %s", h.code)
		}
	}
	w.stop()
	d.sandbox.SetTime(time.Now())
	d.run("run", "--once", "--flush")
	d.compareNow()
	d.asksNothing()
	invoiced := d.invoicedInAll()
	for _, h := range holds {
		if got := invoiced["cus_"+h.name]; got != h.invoiced {
			d.t.Errorf("%s: %d are invoiced, want %d", h.code, got, h.invoiced)
		}
	}
}

// outputs are what people and alerts see at one time.
type outputs struct {
	status         admin.Status
	doctor         []doctor.Finding
	queue, metrics string
}

func (w *watched) outputs() (o outputs) {
	pgtest.Eventually(w.t, 4*time.Minute, func() error {
		if o.metrics = w.get(w.metrics + "/metrics"); !strings.Contains(o.metrics, "\nweir_problems_checked 1") {
			return fmt.Errorf("the relay hasn't looked for problems:\n%s", w.log)
		}
		return nil
	})
	o.queue = w.get(w.console + "/queue")
	w.run("status", "--json").json(&o.status)
	w.run("doctor", "--offline", "--json").wants(exitFindings).json(&o.doctor)
	return o
}

func (o outputs) casesOf(code string) []string {
	return regexp.MustCompile(`(?s)<li data-code="`+regexp.QuoteMeta(code)+`".*?</li>`).FindAllString(o.queue, -1)
}

func (o outputs) caseOf(code string) string { return strings.Join(o.casesOf(code), "") }

func (o outputs) showOnce(t *testing.T, h hold) {
	severity := cmp.Or(h.severity, problem.Ticket)
	says := regexp.MustCompile(`\b` + cmp.Or(h.amount, "unknown amount") + `\b`).MatchString

	needs := slices.DeleteFunc(slices.Clone(o.status.Needs), func(c problem.Case) bool { return c.Code != h.code })
	if len(needs) != 1 || needs[0].Severity != severity || needs[0].Amount != h.amount || !says(needs[0].Text) {
		t.Errorf("%s: weir status has %+v", h.code, needs)
	}
	found := slices.DeleteFunc(slices.Clone(o.doctor), func(f doctor.Finding) bool { return f.Code != h.code })
	if len(found) != 1 || found[0].Severity != severity || found[0].Level != doctor.Fail || !says(found[0].What) {
		t.Errorf("%s: weir doctor has %+v", h.code, found)
	}
	shown := o.casesOf(h.code)
	if len(shown) != 1 || !strings.Contains(shown[0], `data-severity="`+string(severity)+`"`) || !says(shown[0]) {
		t.Errorf("%s: the console has %q", h.code, shown)
	}
	series := regexp.MustCompile(`(?m)^weir_problems\{code="`+regexp.QuoteMeta(h.code)+`".*`).FindAllString(o.metrics, -1)
	if len(series) != 1 || !strings.HasSuffix(series[0], `severity="`+string(severity)+`"} 1`) {
		t.Errorf("%s: the gauge has %q", h.code, series)
	}
}

// press presses a button of a case, and confirms its preview twice. The second time, there may be nothing to confirm.
func (w *watched) press(shown string, h hold, again bool) {
	field := func(page, name, then string) string {
		found := regexp.MustCompile(`name="` + name + `" value="([^"]*)"` + then).FindStringSubmatch(page)
		if found == nil {
			return ""
		}
		return html.UnescapeString(found[1])
	}
	form := url.Values{"form": {field(shown, "form", "")}, "of": {field(shown, "of", ">Preview: "+h.button+"<")}, "value": {h.enters}}
	preview := w.post("/decisions", form)
	form.Set("token", field(preview, "token", ""))
	form.Set("reason", "looked into it")
	if again && form.Get("token") == "" {
		return
	}
	if done := w.post("/decisions", form); !again && !strings.Contains(done, "<h1>Done.") {
		w.t.Errorf("%s: %q isn't done:\n%s\n%s", h.code, h.button, shown, mainOf(preview))
	} else if repeated := w.post("/decisions", form); !strings.Contains(repeated, "This click changed nothing.") {
		w.t.Errorf("%s: a confirmation may count twice:\n%s", h.code, mainOf(repeated))
	}
}

func mainOf(page string) string { return regexp.MustCompile(`(?s)<main.*</main>`).FindString(page) }

func (w *watched) post(path string, form url.Values) string {
	request, err := http.NewRequestWithContext(w.t.Context(), http.MethodPost, "http://"+w.console+path, strings.NewReader(form.Encode()))
	must(err)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return w.send(request)
}

// invoicedInAll lets the running period end, and adds up each customer's invoices.
func (d *invoicedDay) invoicedInAll() map[string]int {
	totals := map[string]int{}
	for _, in := range d.nextInvoices() {
		for _, line := range in.Lines.Data {
			totals[in.Customer] += line.Quantity
		}
	}
	return totals
}

// weir doctor has no table of unbilled usage, so the problem itself must have the amount.
func TestSeveralItemsAreShownWithTheirUsage(t *testing.T) {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
SELECT tenant, value, 'test', reason, jsonb_build_object('customer', 'cus_' || tenant, 'meter', 'tokens', 'value', value, 'timestamp', now())
  FROM (VALUES ('a', 1000, 'review'), ('a', 200, 'review'), ('b', 30, 'review'), ('c', 4, 'fraud'), ('c', 5, 'test')) i (tenant, value, reason)`)
	d.run("doctor", "--offline").wants(exitFindings,
		"Their usage is 1,230 tokens for the tenants a and b.", "Their usage is 9 tokens for tenant c.")
}
