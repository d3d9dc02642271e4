package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/queue"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// busy gives some meters three confirmed items in each of the first hours of the second day, and two series in the last.
func (w *world) busy(hours int, meters ...string) {
	for i := range 3 {
		for _, meter := range meters {
			for h := range hours {
				w.use("acme", meter, day+time.Duration(60*h+20*i)*time.Minute, 100*h+i+1, "a")
			}
			w.use("acme", meter, day+time.Duration(60*hours-59+20*i)*time.Minute, 1000+i, "b")
		}
		w.send()
	}
	w.confirm()
}

// confirm has all items sent and confirmed at the time of their usage.
func (w *world) confirm() {
	w.force(`
		ALTER TABLE weir.outbox DISABLE TRIGGER immutable;
		UPDATE weir.outbox SET inserted_at = (payload ->> 'timestamp')::timestamptz;
		UPDATE weir.deliveries d
		   SET state = 'confirmed', first_attempt_at = inserted_at, accepted_at = inserted_at, confirmed_at = inserted_at
		  FROM weir.outbox o WHERE o.id = d.id`)
}

func (w *world) merge(age time.Duration) int64 {
	w.t.Helper()
	return aged.Merge(w.t, w.pool, age)
}

func (w *world) text(sql string) string {
	w.t.Helper()
	s, err := fetch.Value[string](w.t.Context(), w.db.Pool(), "read", sql)
	w.must(err)
	return s
}

// Entries, comparisons, explanations and the audit are the same after merging, also for a line that divides a window.
func TestMergingChangesNoFigure(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	meters := []string{"tokens", "calls", "seats", "users", "stored"}
	w.busy(6, meters...)
	var lines []feeds.Line
	for _, meter := range meters {
		first := lineOf(meter, 5)
		second := lineOf(meter, 5)
		first.End = begins.Add(day + 90*time.Minute)
		second.Start = first.End
		second.Invoice = "in_2"
		lines = append(lines, first, second)
	}
	figures := func() (all []string) {
		add := func(v any, err error) {
			w.must(err)
			text, err := json.Marshal(v)
			w.must(err)
			all = append(all, string(text))
		}
		add(ledger.Ledger{{DB: w.pool, Lane: "stripe", Records: provider{}}}.Read(t.Context(),
			ledger.Query{Items: ledger.OfAll, Since: begins}, func(e *ledger.Entry) { add(e.Usage, nil) }))
		slices.Sort(all)
		c := scope.Config{DB: w.pool, Lane: "stripe", Records: provider{}, Provider: provider{lines: lines}}
		add(invoice.Compare(t.Context(), c, feeds.Query{MaxRequests: 100}))
		add(report.ReadAudit(t.Context(), w.pool))
		for _, b := range w.read(Query{Name: "cus_1", Hour: begins.Add(day + 5*time.Hour)}).Bills {
			for i := range b.Detail.Items {
				b.Detail.Items[i].ID = 0
			}
			slices.SortFunc(b.Detail.Items, func(a, b Item) int { return a.Quantity.Cmp(b.Quantity) })
			add(b, nil)
		}
		return all
	}
	before := figures()
	same(t, w.merge(70*day), "0")
	merged := w.merge(36 * day)
	same(t, w.merge(36*day), "0")
	same(t, w.text(`SELECT concat(count(*), array_agg(DISTINCT payload ->> 'meter'))
		FROM weir.merged_items JOIN weir.outbox USING (id), unnest(amounts)`), fmt.Sprint(merged, "{calls,stored,tokens}"))
	after := figures()
	if len(after) != len(before) {
		t.Fatalf("%d figures, want %d", len(after), len(before))
	}
	for i := range before {
		same(t, after[i], before[i])
	}

	const left = `SELECT concat(EXISTS (TABLE weir.merged_items), EXISTS (TABLE weir.removed_items))`
	same(t, w.text(left), "tf")
	_, err := purge.Store{DB: w.pool}.RemoveAll(t.Context(), purge.Retention{Keep: day}, 1000)
	w.must(err)
	same(t, w.text(left), "ft")
}

// A bound that is learnt after the merge has the same usage on each side, also before the window is divided.
func TestBoundWithinMergedItems(t *testing.T) {
	t.Parallel()
	var bills []string
	for _, age := range []time.Duration{2 * day, 400 * day} {
		w := newWorld(t)
		w.busy(2, "tokens")
		same(t, w.merge(age) > 0, fmt.Sprint(age == 2*day))
		w.exec(`INSERT INTO weir.edges (tenant_key, at) SELECT tenant_key, $1 FROM weir.customers`, begins.Add(day+30*time.Minute))
		text, err := json.Marshal(w.read(Query{Name: "cus_1", At: begins.Add(time.Hour)}).Bills)
		w.must(err)
		bills = append(bills, string(text))
	}
	same(t, bills[0], bills[1])
}

// The items of a time-weighted window share one time, and may have fractions. A clone may not have merged them.
func TestMergedLevels(t *testing.T) {
	t.Parallel()
	hour := time.Now().UTC().Truncate(time.Hour).Add(-3 * time.Hour)
	w := newWorld(t)
	clone := newWorld(t)
	var both ledger.Ledger
	for i, w := range []*world{w, clone} {
		w.exec(`UPDATE weir.cursors SET database_name = 'abc'`)
		w.exec(`INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('gb', 'time_weighted', 'test', '0')`)
		for _, key := range []string{"a", "b", "c"} {
			w.use("acme", "gb", hour.Add(15*time.Minute).Sub(begins), 3, key)
			w.use("acme", "gb", hour.Add(45*time.Minute).Sub(begins), 0, key)
			w.send()
		}
		w.confirm()
		both = append(both, ledger.Part{DB: w.pool, Label: fmt.Sprint(i), Lane: "stripe", Records: provider{}})
	}
	same(t, w.merge(0), "2")
	bills(t, w.read(Query{Name: "cus_1", Meter: "gb", At: hour}), "gb 4.5 = 4.5")

	settings := &config.Config{}
	settings.Usage.Meters = map[string]count.Meter{"gb": {}}
	w.must((&queue.Auditor{DB: w.pool, Settings: settings}).Once(t.Context()))
	same(t, w.text(`SELECT sum(amount)::text FROM weir.ledger WHERE entry = 'd'`), "4.5")

	forgotten, err := both.Read(t.Context(), ledger.Query{Items: ledger.OfAll, Since: hour}, func(*ledger.Entry) {})
	w.must(err)
	same(t, forgotten.Before(hour), "false")
}

// Each change concerns the first of three windows, whose first item is 1.
func TestWindowsThatStayWhole(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const line = `INSERT INTO weir.invoice_lines
		(exporter, mode, customer, invoice, part, meter, status, result, lacks, period_start, period_end, facts)
		SELECT 'stripe', 'test', 'cus_1', 'in_1', '', 'tokens', 'equal', '{}', 0, '2020-01-01Z', `
	const first = ` FROM weir.outbox WHERE id = 1`
	for name, change := range map[string]string{
		"unconfirmed":    `UPDATE weir.deliveries SET state = 'accepted', confirmed_at = NULL WHERE id = 1`,
		"late":           `UPDATE weir.deliveries SET accepted_at = now(), confirmed_at = now() WHERE id = 1`,
		"negative":       `UPDATE weir.outbox SET payload = payload || '{"value": "-1"}' WHERE id = 1`,
		"a feature":      `UPDATE weir.outbox SET payload = payload || '{"feature": "chat"}' WHERE id = 1`,
		"before an edge": `INSERT INTO weir.edges (tenant_key, at) SELECT 'acme', inserted_at + '42 minutes'` + first,
		"a line's end":   line + `inserted_at + '42 minutes', '{}'` + first,
		"a line's model": line + `now(), '{"Model": 1}'`,
		"recovered": `INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
			VALUES ('ada', 'recover', 1, 'uncertain', 'pending', 'lost')`,
		"after a failover": `UPDATE weir.windows w SET revision = revision + 1000000
			WHERE 1 IN (SELECT id FROM weir.window_items(w))`,
		"cancelled": `INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
			SELECT 'acme', 'adjustment', 'c', 'test', '1', jsonb_build_object('cancel', 'weir_' || encode(identity, 'hex'))` + first,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.busy(2, "tokens")
			w.force(change)
			same(t, w.merge(36*day), "4")
			same(t, w.text(`SELECT min(id)::text FROM weir.outbox`), "1")
		})
	}
}
