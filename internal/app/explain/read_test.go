package explain

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestEveryAggregateAddsUpToItsLine(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "stored", -2*day, 100, "old") // keeps its level in the period
	for i, value := range []int{5, 9, 7} {
		at := time.Duration(i)*day + 90*time.Minute
		w.use("acme", "tokens", at, 10*value, "small")
		w.use("beta", "tokens", at, value, "large")
		w.use("acme", "calls", at, value, "")
		w.use("acme", "seats", at, value, "team")
		w.use("acme", "users", at, 1, fmt.Sprint(value%4))
		w.use("acme", "stored", at, value, "new")
		w.sendInTime()
	}
	w.use("acme", "tokens", 30*day, 1000, "small") // of the next period
	w.use("other", "tokens", day, 1000, "small")
	w.sendInTime()
	w.invoice(lineOf("tokens", 231), lineOf("calls", 3), lineOf("seats", 9), lineOf("users", 2), lineOf("stored", 107))

	for name, kind := range map[string]string{"in_1": "invoice", "cus_1": "customer", "beta": "tenant"} {
		r := w.read(Query{Name: name, At: begins.Add(day)})
		same(t, fmt.Sprintln(r.Kind, r.Customers, r.Tenants), kind+" [cus_1] [acme beta]\n")
		bills(t, r, "calls 3 = 3 = 3", "seats 9 = 9 = 9", "stored 107 = 107 = 107", "tokens 231 = 231 = 231", "users 2 = 2 = 2")
	}
	r := w.read(Query{Name: "in_1", Hour: begins.Add(day + time.Hour)})
	for i, want := range []string{"0:1 1:1 2:1", "0:5 1:4", "0:105 1:109 2:107", "0:55 1:99 2:77", "0:1 2:1"} {
		same(t, days(r.Bills[i]), want)
		same(t, written(r.Bills[i].Detail.Ledger), []string{"1 = 1", "4 = 4", "109 = 109", "99 = 99", "0 = 0"}[i])
	}
	tokens := r.Bills[3]
	same(t, fmt.Sprint(tokens.Dimensions, tokens.Tenants, tokens.Rows, len(tokens.Detail.Items)), "[{model=small 210} {model=large 21}] [{acme 210} {beta 21}] 6 2")
	same(t, r.Bills[2].Dimensions, "[{disk=old 100} {disk=new 7}]")
	bills(t, w.read(Query{Name: "in_1", Meter: "tokens"}), "tokens 231 = 231 = 231")
	bills(t, w.read(Query{Name: "acme", At: r.Later}), "tokens 1000 = 1000")
	bills(t, w.read(Query{Name: "acme", At: r.Earlier}), "stored 100 = 100")
	bills(t, w.read(Query{Name: "acme"}), "tokens 1000 = 1000") // the latest period with usage
	same(t, w.read(Query{Name: "in_1", Meter: "tokens", Hide: []string{"model"}}).Bills[0].Dimensions, "[{model=(hidden) 231}]")

	w.use("acme", "seats", 5*day, 12, "team")
	w.use("acme", "stored", 5*day, 1, "new")
	w.use("acme", "users", 5*day, 1, "late")
	w.count()
	bills(t, w.read(Query{Name: "in_1"}), "calls 3 = 3 = 3", "seats 12 unsent-3 = 9 = 9", "stored 101 unsent+6 = 107 = 107", "tokens 231 = 231 = 231", "users 3 unsent-1 = 2 = 2")
	w.send()
	bills(t, w.read(Query{Name: "in_1"}), "calls 3 = 3 = 3", "seats 12 = 12 late-3 = 9", "stored 101 = 101 late+6 = 107", "tokens 231 = 231 = 231", "users 3 = 3 late-1 = 2")
}

func TestEachDifferenceHasItsName(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", time.Hour, 1000, "small")
	w.enqueue("usage", "by feature", day, 200, `{"meter": null, "feature": "chat"}`, "")
	w.force(`UPDATE weir.outbox SET payload = payload - 'meter'`)
	w.enqueue("usage", "taken back", day, 1, `{}`, "")
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
		SELECT 'own', 'adjustment', 'a', 'test', '1', jsonb_build_object('meter', 'tokens', 'cancel', identifier) FROM weir.items WHERE subject_ref = 'taken back'`)
	w.enqueue("carry", "from before", day, 2, `{}`, "")
	w.enqueue("usage", "order~2", day, 3, `{}`, "review")
	w.enqueue("usage", "disputed", day, 4, `{}`, "held")
	w.enqueue("usage", "the old job's", day, 5, `{}`, "period_buffered")
	w.enqueue("usage", "replaced", day, 6, `{}`, "review")
	w.force(`UPDATE weir.deliveries SET abandoned_at = now(), abandoned_by = 'ada', abandon_reason = 'a test' WHERE id = (SELECT max(id) FROM weir.outbox)`)
	w.enqueue("usage", "replaced~8", day, 7, `{}`, "")
	w.exec(`INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
		SELECT 'ada', 'replace', max(id), 'quarantined', 'pending', 'a test' FROM weir.outbox`)
	for i, fields := range []string{`{"value": "many"}`, `{"timestamp": "2026-02-30T00:00:00Z"}`, `{"value": "1e999999"}`, `{"timestamp": 1e30}`} {
		w.enqueue("usage", fmt.Sprint("unreadable ", i), day, 1, fields, "review")
	}
	w.sendInTime()
	w.use("acme", "tokens", time.Hour, 8, "small")
	w.send()
	w.exec(`UPDATE weir.meters SET max_series = 1`)
	w.use("acme", "tokens", 2*day, 4, "small")
	w.use("acme", "tokens", 2*day, 5, "large")
	w.count()
	w.exec(`SELECT weir.write_off_usage(NULL, NULL, NULL, NULL)`)
	w.use("acme", "tokens", 3*day, 5, "small")
	w.use("acme", "tokens", 3*day, 6, "large")
	w.use("acme", "tokens", 4*day, 12, "large")
	w.use("acme", "typo", 4*day, 13, "")
	w.count()

	const tokens = "tokens 1259 before_weir-5 unsent-12 held-11 held-4 quarantined-3 written_off-9 abandoned-6 replacement+7 cancelled-1 carried+2 = 1217"
	r := w.read(Query{Name: "cus_1", At: begins})
	bills(t, r, tokens, "typo 13 held-13 = 0")
	w.matchesLedger(r)
	says(t, r.Bills[0].Notes, "lack 2 items whose value or time can't be read")
	says(t, w.read(Query{Name: "cus_1", At: time.Now()}).Bills[0].Notes, "lack 2 items")
	r = w.read(Query{Name: "own", Meter: "tokens", Hour: begins.Add(day)})
	same(t, written(r.Bills[0].Detail.Ledger), "219 before_weir-5 held-4 quarantined-3 abandoned-6 replacement+7 cancelled-1 carried+2 = 209")
	same(t, len(r.Bills[0].Detail.Items), "10")
	same(t, len(w.read(Query{Name: "own", Meter: "tokens", Hour: begins.Add(day), Skip: 9}).Bills[0].Detail.Items), "1")

	// Nothing may make a wrong figure look right.
	w.force(`UPDATE weir.windows SET total = total + 100 WHERE revision = 2`)
	r = w.read(Query{Name: "cus_1", At: begins, Meter: "tokens"})
	says(t, written(r.Bills[0].Ledger), "unexplained-100 = 1217")
	same(t, r.Unexplained(), "1")
}

func TestEachDifferenceToTheLineHasItsName(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", time.Hour, 1500, "small")
	for i := range 3 {
		w.enqueue("usage", fmt.Sprint(i), day, 10, `{"meter": "events"}`, "")
	}
	w.sendInTime()
	w.invoice(lineOf("tokens", 1500), lineOf("events", 3), lineOf("calls", 40))
	bills(t, w.read(Query{Name: "in_1"}), "calls 0 = 0 somebody_else+40 = 40", "events 3 = 3 = 3", "tokens 1500 = 1500 = 1500")
	w.use("acme", "tokens", time.Hour, 8, "small")
	w.send()
	tokens := func(l feeds.Line, want string) *Bill {
		t.Helper()
		w.invoice(l)
		r := w.read(Query{Name: "in_1", Meter: "tokens"})
		bills(t, r, "tokens 1508 = 1508 "+want)
		return r.Bills[0]
	}
	bills(t, w.read(Query{Name: "in_1", Meter: "tokens"}), "tokens 1508 = 1508 late-8 = 1500") // before it is compared again
	says(t, tokens(lineOf("tokens", 1500), "late-8 = 1500").Invoice.Outcome(), "8 waits for a decision")
	w.exec(`UPDATE weir.invoice_lines SET carried = 5, carries = 1, written_off = 3 WHERE meter = 'tokens'`)
	says(t, tokens(lineOf("tokens", 1500), "late-8 = 1500").Invoice.Outcome(), "5 was carried over to a later invoice, and 3 was written off.")
	tokens(lineOf("tokens", 1600), "late-8 somebody_else+100 = 1600")
	tokens(lineOf("tokens", 1400), "late-8 missing-100 = 1400")
	l := lineOf("tokens", 1400)
	l.Drafted = begins // so any part of the items may have come when the draft took no more
	tokens(l, "late-108 = 1400")
	l = lineOf("tokens", 2)
	l.DivideBy, l.RoundUp = 1000, true
	tokens(l, "divided-1,506 = 2") // the late usage wouldn't have begun another package
	l = lineOf("tokens", 7)
	l.Skip = "the invoice is void"
	same(t, tokens(l, "not_compared-1,501 = 7").Invoice.Steps[0].Why, l.Skip)

	tokens(lineOf("tokens", 1500), "late-8 = 1500")
	w.exec(`UPDATE weir.invoice_lines SET result = result || '{"invoiced": "1501"}' WHERE meter = 'tokens'`)
	bills(t, w.read(Query{Name: "in_1", Meter: "tokens"}), "tokens 1508 = 1508 late-8 unexplained+1 = 1501")

	l = lineOf("tokens", 90)
	l.Invoice, l.Start, l.End = "in_0", begins.Add(-30*day), begins
	w.invoice(l)
	bills(t, w.read(Query{Name: "in_0"}), "tokens 0 = 0 before_weir+90 = 90")
}

// Retention removes rows, then windows or items. The page goes by what is left, and says so.
func TestWhatIsRemovedIsSaid(t *testing.T) {
	pgtest.Long(t)
	for gone, want := range map[string]struct{ bill, note string }{
		"windows": {"tokens 30 = 30 = 30", "removed some of this period's hourly totals"},
		"items":   {"tokens 30 = 30 = 30", "no longer keeps the items for 30"},
		"both":    {"tokens 0 = 0 removed+30 = 30", "may have removed items"},
	} {
		t.Run(gone, func(t *testing.T) {
			w := newWorld(t)
			w.use("acme", "tokens", time.Hour, 10, "small")
			w.use("acme", "tokens", day, 20, "large")
			w.sendInTime()
			w.invoice(lineOf("tokens", 30))
			if gone != "items" {
				w.exec(`SELECT weir.trim_windows('1 day')`)
			}
			if gone != "windows" {
				w.exec(`WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`)
			}
			r := w.read(Query{Name: "in_1", Hour: begins.Add(day)})
			bills(t, r, want.bill)
			says(t, r.Bills[0].Notes, want.note)
			if gone != "both" {
				same(t, fmt.Sprint(r.Bills[0].Dimensions, written(r.Bills[0].Detail.Ledger)), "[{model=large 20} {model=small 10}]20 = 20")
			}
		})
	}
}

func TestRowsAreFoundWhereverTheyAre(t *testing.T) {
	defer func(was int) { stretch = was }(stretch)
	stretch = 70
	w := newWorld(t)
	record := func(from time.Duration, n int, tenant string) {
		w.exec(`INSERT INTO weir.usage (tenant_key, meter, at, value) SELECT $3, 'tokens', $1::timestamptz + n * interval '1 s', n FROM generate_series(1, $2::int) n`, begins.Add(from), n, tenant)
	}
	record(5*time.Hour, 1, "acme") // ahead of its time, behind more than a probe reads
	w.exec(`INSERT INTO weir.usage (tenant_key, meter, at) SELECT 'other', 'tokens', $1 FROM generate_series(1, 150)`, begins)
	for hour := range 8 {
		record(time.Duration(hour)*time.Hour, 210, "acme")
		record(time.Duration(hour)*time.Hour, 30, "other")
	}
	record(5*time.Hour, 2, "beta") // late
	w.use("acme", "seats", time.Hour, 3, "team")
	w.use("acme", "seats", 2*time.Hour, 2, "team")
	w.send()
	record(5*time.Hour, 9, "acme") // not counted yet
	all := func(meter string, hour time.Duration) (last *Rows, sum int64) {
		t.Helper()
		for q := (Query{Name: "cus_1", Meter: meter, Hour: begins.Add(hour), Rows: true}); last == nil || last.Next != ""; q.Next = last.Next {
			last = w.read(q).Bills[0].Detail.Rows
			for _, row := range last.Rows {
				sum += row.Value.IntPart()
			}
		}
		return last, sum
	}
	last, sum := all("tokens", 5*time.Hour)
	same(t, fmt.Sprint(sum, " ", last.Summary), "22159 That makes 213 rows, which is all that weir has counted in this hour.")
	last, sum = all("seats", 2*time.Hour)
	same(t, fmt.Sprint(sum, " ", last.Summary), "2 weir still has 1 row of this hour.")

	w.force(`DELETE FROM weir.usage WHERE value > 3`)
	last, _ = all("tokens", 5*time.Hour)
	says(t, last.Summary, "no longer keeps 207 rows")
	w.force(`DELETE FROM weir.usage`)
	w.exec(`INSERT INTO weir.usage_partitions (name, lo, hi, newest, emptied_at, rows, meters) VALUES ('gone', '1', '2', now(), now(), 1, '{}')`)
	last, _ = all("tokens", 5*time.Hour)
	says(t, last.Summary, "no longer keeps 213 rows")
	says(t, w.read(Query{Name: "cus_1", Meter: "tokens"}).Bills[0].Notes, "are no longer kept. The totals include them.")
}

func TestSeveralDatabasesAndLanesAddUp(t *testing.T) {
	eu, us := newWorld(t), newWorld(t)
	eu.use("acme", "tokens", time.Hour, 10, "small")
	us.use("beta", "tokens", time.Hour, 20, "small")
	us.exec(`INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
		VALUES ('own', 'a', 'ledger', 'test', '1', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '2.5', 'timestamp', $1::bigint))`, begins.Unix())
	eu.count()
	us.count()
	c := configOf(Database{Label: "eu", Pool: eu.pool}, Database{Label: "us", Pool: us.pool})
	r := read(t, c, Query{Name: "acme", Hour: begins.Add(time.Hour), Lane: "stripe", Rows: true})
	bills(t, r, "tokens 30 unsent-30 = 0")
	b := r.Bills[0]
	same(t, fmt.Sprint(b.Databases, b.Detail.Items[0].Name(), len(b.Detail.Rows.Rows)), "[{us 20} {eu 10}]eu/12")
	bills(t, read(t, c, Query{Name: "acme"}), "tokens 2.5 unsent-2.5 = 0", "tokens 30 unsent-30 = 0")

	closed, err := connect.Open(t.Context(), us.db.URL(), 1, nil)
	us.must(err)
	closed.Close()
	eu.sendInTime()
	eu.invoice(lineOf("tokens", 10))
	eu.exec(`UPDATE weir.invoice_lines SET result = result || '{"invoiced": "30"}'`) // as both have made it
	c.Databases[1].Pool = closed
	r = read(t, c, Query{Name: "in_1"})
	bills(t, r, "tokens 10 = 10 unread_database+20 = 30")
	same(t, r.Unread[0].Database, "us")
	_, err = Read(t.Context(), c, Query{Name: "nobody"})
	says(t, err, "isn't in the databases that could be read: database us")
	c.Databases[0], c.Databases[1] = c.Databases[1], c.Databases[0]
	says(t, read(t, c, Query{Name: "acme"}).Notes, "Invoices may be missing here: database us")
}

func TestBadQueriesAreRefused(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", 0, 1, "a")
	w.use("acme", "calls", 0, 1, "a")
	w.count()
	for i, q := range []Query{
		{}, {Name: "acme", Rows: true}, {Name: "acme", Hour: begins, Skip: -1}, {Name: "acme", At: time.Unix(0, 0)}, {Name: "acme", Hour: begins, Rows: true},
		{Name: "acme", Hour: begins, Meter: "calls", Next: "1.1.1.1.1.1"}, {Name: "acme", Hour: begins, Meter: "calls", Next: "0.1"},
	} {
		if _, err := Read(t.Context(), configOf(Database{Pool: w.pool}), q); !errors.Is(err, ErrQuery) {
			t.Errorf("query %d: got %v", i, err)
		}
	}
	if _, err := Read(t.Context(), configOf(Database{Pool: w.pool}), Query{Name: "nobody"}); !errors.Is(err, ErrNotFound) {
		t.Error(err)
	}
}

// Without edges, the period after an invoice begins where its line ends.
func TestPeriodsFollowTheLines(t *testing.T) {
	at := func(text string) time.Time { at, _ := ParseTime(text); return at }
	l := &line{account: account{meter: "m"}}
	l.Invoice, l.Start, l.End = "in_1", at("2025-12-31T09:30"), at("2026-01-31T09:30")
	for moment, want := range map[string]string{
		"2025-12-05": "1 Dec 00:00 to 31 Dec 2025 09:30", "2026-01-05": "31 Dec 2025 09:30 to 31 Jan 2026 09:30",
		"2026-02-05": "31 Jan 09:30 to 28 Feb 2026 09:30", "2026-03-05": "28 Feb 09:30 to 31 Mar 2026 09:30",
	} {
		first := at(moment[:8] + "01")
		c := calendar{at: at(moment), lines: []*line{l}, periods: map[string]span{"": {From: first, To: first.AddDate(0, 1, 0)}}}
		p := c.of(l.account, "m")[0]
		same(t, between(p.From, p.To), want)
	}
}

// Until the cutover, weir only counts, and another program reports.
func TestUsageBeforeACutoverIsNamed(t *testing.T) {
	w := newWorld(t)
	w.exec(`INSERT INTO weir.cutovers (meter, tenant_key, at) SELECT meter, '', '-infinity' FROM weir.meters`)
	w.exec(`INSERT INTO weir.cutovers (meter, tenant_key, at, route)
		SELECT meter, '', $1, '{"lane": "stripe", "account": "", "mapping_version": "1", "payload": {}, "needs_customer": false}' FROM weir.meters`, begins.Add(2*day))
	for _, meter := range []string{"tokens", "seats", "stored"} {
		w.use("acme", meter, day, 30, "a")
		w.use("acme", meter, 3*day, 12, "a")
	}
	w.sendInTime()
	bills(t, w.read(Query{Name: "acme", At: begins}), "seats 30 before_weir-30 = 0", "stored 12 = 12", "tokens 42 before_weir-30 = 12")
	w.invoice(lineOf("tokens", 42), lineOf("seats", 28))
	r := w.read(Query{Name: "in_1", Hour: begins.Add(day)})
	bills(t, r, "seats 30 before_weir-30 = 0 old_reporter+30 old_reporter_differs-2 = 28", "tokens 42 before_weir-30 = 12 old_reporter+30 = 42")
	same(t, written(r.Bills[1].Detail.Ledger), "30 before_weir-30 = 0")
}

// move moves the tenant acme.
func move(eu, us *world) {
	ctx, all := eu.t.Context(), []databases.Listed{{Label: "eu", DB: eu.pool}, {Label: "us", DB: us.pool}}
	us.use("beta", "calls", -40*day, 1, "") // names the database
	us.count()
	h, err := databases.Move{Tenant: "acme", From: all[0], To: all[1], All: all}.Plan(ctx)
	eu.must(err)
	eu.must(pgx.BeginFunc(ctx, eu.pool, func(tx pgx.Tx) error { return h.Leave(ctx, tx) }))
	eu.must(h.Carry(ctx))
}

// Both databases have the windows of a tenant who has moved.
func TestAMovedTenantCountsOnce(t *testing.T) {
	eu, us := newWorld(t), newWorld(t)
	meters := []string{"seats", "stored", "tokens", "users"}
	for _, meter := range meters {
		eu.use("acme", meter, day, 5, "a")
	}
	eu.send()
	move(eu, us)
	for _, meter := range meters {
		us.use("acme", meter, 2*day, 8, "a")
		us.use("acme", meter, 2*day, 1, "b")
	}
	eu.send()
	us.send()
	r := read(t, configOf(Database{Label: "eu", Pool: eu.pool}, Database{Label: "us", Pool: us.pool}), Query{Name: "acme", At: begins})
	bills(t, r, "seats 9 = 9", "stored 9 = 9", "tokens 14 = 14", "users 2 = 2")
}

// One disk has 10 for two hours. After the tenant's move, another one turns out to have had 10 for an hour.
func TestTimeWeightedUsageAddsUp(t *testing.T) {
	eu, us := newWorld(t), newWorld(t)
	for _, w := range []*world{eu, us} {
		w.exec(`INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('disk', 'time_weighted', 'test', '0')`)
	}
	const start = 68*day + time.Hour
	eu.use("acme", "disk", start, 10, "a")
	eu.use("acme", "disk", start+2*time.Hour, 0, "a")
	eu.send()
	q := Query{Name: "acme", Meter: "disk", Hour: begins.Add(start), Rows: true}
	r := eu.read(q)
	bills(t, r, "disk 20 = 20")
	same(t, fmt.Sprint(written(r.Bills[0].Detail.Ledger), " ", r.Bills[0].Detail.Rows.Found), "10 = 10 1")

	move(eu, us)
	us.use("acme", "disk", start+time.Hour, 10, "b")
	us.use("acme", "disk", start+2*time.Hour, 0, "b")
	eu.send()
	us.send()
	bills(t, read(t, configOf(Database{Label: "eu", Pool: eu.pool}, Database{Label: "us", Pool: us.pool}), q), "disk 30 = 30")
}

// A price changes within a minute and an hour, so the invoice has two lines for each meter.
func TestLinesOnBothSidesOfAnEdge(t *testing.T) {
	w := newWorld(t)
	edge := 10*day + 30*time.Minute + 7*time.Second
	w.exec(`INSERT INTO weir.edges (tenant_key, at, kind) VALUES ('acme', $1, 'price')`, begins.Add(edge))
	var lines []feeds.Line
	for meter, quantities := range map[string][2]int64{"seats": {5, 3}, "tokens": {5, 8}} {
		w.use("acme", meter, edge-2*time.Second, 5, "a")
		w.sendInTime()
		w.use("acme", meter, edge+2*time.Second, 8, "a")
		w.sendInTime()
		before, after := lineOf(meter, quantities[0]), lineOf(meter, quantities[1])
		before.End, after.Start = begins.Add(edge).Truncate(time.Minute), begins.Add(edge).Truncate(time.Minute)
		lines = append(lines, before, after)
	}
	bills(t, w.read(Query{Name: "acme", At: begins}), "seats 8 = 8", "tokens 13 = 13")
	w.invoice(lines...)
	bills(t, w.read(Query{Name: "in_1"}), "seats 5 = 5 = 5", "seats 8 earlier_price-5 = 3 = 3", "tokens 5 = 5 = 5", "tokens 8 = 8 = 8")
	rows := w.read(Query{Name: "in_1", Meter: "tokens", At: begins, Hour: begins.Add(edge), Rows: true}).Bills[0].Detail.Rows
	same(t, fmt.Sprint(rows.Found, rows.Rows[0].Value), "1 5")
}

func TestUsageWithoutACustomerOrWithAFormerOne(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 5, "a")
	w.send()
	w.exec(`UPDATE weir.meters SET needs_customer = true`)
	w.exec(`UPDATE weir.customers SET customer = 'cus_2' WHERE tenant_key = 'acme'`)
	w.exec(`UPDATE weir.payers SET since = $1 WHERE customer = 'cus_2'`, begins.Add(36*time.Hour))
	w.use("acme", "tokens", 2*day, 7, "a")
	w.use("new", "tokens", day, 9, "a")
	w.send()
	bills(t, w.read(Query{Name: "new"}), "tokens 9 held-9 = 0")
	bills(t, w.read(Query{Name: "cus_1", At: begins}), "tokens 5 = 5")
	r := w.read(Query{Name: "acme", At: begins})
	bills(t, r, "tokens 7 = 7")
	says(t, r.Notes, "went to another customer, cus_1")
}
