package invoice_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// present is the database's time, counted from the rig's first subscription. It is in the fourth period.
const present = 3*day + 6*hour

// newKept returns a rig whose present is well inside a period.
func newKept(t *testing.T) *rig { return newRigAt(t, sandbox.Readings{}, present) }

// keeper returns a keeper whose every round is due, and sweeps.
func (r *rig) keeper(key stripe.Key, allowance int, carry ...string) *invoice.Keeper {
	records := fromstripe.Of(ok(stripe.New(stripe.Config{Key: key, URL: r.url})))
	reads := ok(reconcile.New(reconcile.Config{DB: r.relay, Exporter: "stripe", Records: records, Allowance: allowance})).Lender()
	return &invoice.Keeper{DB: r.relay, Lane: "stripe", Records: records, Feed: records.InvoiceFeed, Reads: reads, Interval: time.Microsecond, CarryForward: carry}
}

// round runs a round in the present, and returns it with the number of its requests.
func (r *rig) round(k *invoice.Keeper) (invoice.Outcome, int) {
	r.Helper()
	r.sandbox.SetTime(time.Now())
	_, _ = k.Records.MetersByEvent(r.Context()) // a lane keeps them
	before := r.sandbox.Reads()
	out, err := k.RunIfDue(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	return out, r.sandbox.Reads() - before
}

func (r *rig) due() { r.db.Exec(r, `UPDATE weir.reconcilers SET invoices_next_at = now()`) }

// unsettled checks the lines that wait for a person, oldest first, and returns them.
func (r *rig) unsettled(want ...string) []store.Stored {
	r.Helper()
	lines := ok(store.List(r.Context(), r.relay, store.Filter{Unsettled: true}))
	slices.SortFunc(lines, func(a, b store.Stored) int { return a.Start.Compare(b.Start) })
	var got []string
	for _, l := range lines {
		text := l.Open().String()
		for _, c := range l.Causes {
			text += " " + string(c.Code)
		}
		got = append(got, text)
	}
	if !slices.Equal(got, want) {
		r.Fatalf("unsettled: got %q, want %q", got, want)
	}
	return lines
}

func (r *rig) planCarry(s *store.Stored) *store.Settlement {
	records := fromstripe.Of(r.exporter)
	return ok(invoice.PlanCarry(r.Context(), scope.Config{DB: r.relay, Lane: "stripe", Records: records, Provider: records.InvoiceFeed()}, s, &feeds.Budget{Max: 20}))
}

func (r *rig) apply(s *store.Settlement) error {
	return pgx.BeginFunc(r.Context(), r.db.Pool(), func(tx pgx.Tx) error {
		return s.Apply(r.Context(), tx, machine.Operator{Actor: "ann", Reason: "a test"})
	})
}

// carried checks the values of the items that carry usage forward, and returns their ids.
func (r *rig) carried(want string) (ids []int64) {
	r.Helper()
	var got string
	err := r.db.Pool().QueryRow(r.Context(), `
		SELECT coalesce(string_agg(o.payload ->> 'value', ' ' ORDER BY o.id), ''), array_agg(o.id)
		  FROM weir.outbox o JOIN weir.operations p ON p.item_id = o.id AND p.action = 'carry'
		 WHERE o.subject_kind = 'carry'`).Scan(&got, &ids)
	if err != nil || got != want {
		r.Fatalf("carried %q, want %q: %v", got, want, err)
	}
	return ids
}

// A round reads only what is new, and finds usage that arrives after a line was compared without reading the line again.
func TestKeeperFollowsInvoices(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	k := r.keeper("sk_test_weir", 0)
	k.Interval = hour
	_, first := r.round(k)
	if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.Equal != 3 || s.ComparedAt == nil || s.Problem != "" {
		t.Fatalf("%+v", s)
	}
	if out, reads := r.round(k); out.Ran || reads != 0 {
		t.Errorf("a round that isn't due made %d requests", reads)
	}
	r.due()
	_, second := r.round(k)
	var spent int
	if err := r.db.Pool().QueryRow(t.Context(), `SELECT sum(value::int) FROM weir.reconcilers, jsonb_each_text(spent)`).Scan(&spent); err != nil || second != 1 || spent != first+second {
		t.Errorf("the rounds made %d and %d requests, and deducted %d: %v", first, second, spent, err)
	}
	r.send("7", hour, present)
	r.due()
	r.round(k)
	r.unsettled("7 late")
}

func TestKeeperFollowsDrafts(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, "")
	r.post(hour, "/v1/subscriptions/"+sub.ID, "pause_collection[behavior]=keep_as_draft")
	r.send("100", hour, hour)
	k := r.keeper("sk_test_weir", 0)
	r.round(k)
	r.unsettled()
	var id string
	if err := r.db.Pool().QueryRow(t.Context(), `SELECT key FROM weir.reconcilers, jsonb_each(invoices_progress #> '{position,drafts}') ORDER BY value ->> 'created' LIMIT 1`).Scan(&id); err != nil {
		t.Fatal(err)
	}
	r.post(present, "/v1/invoices/"+id+"/finalize", "")
	r.db.Exec(t, `UPDATE weir.reconcilers SET invoices_progress = jsonb_set(invoices_progress, ARRAY['position', 'drafts', $1, 'due'], to_jsonb(now()))`, id)
	r.round(k)
	if got := ok(store.List(t.Context(), r.relay, store.Filter{})); len(got) != 1 || got[0].Invoice != id || got[0].Status != verdict.Equal {
		t.Errorf("%+v", got)
	}
}

func TestKeeperSaysWhyItCannot(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	for _, tt := range []struct {
		key       stripe.Key
		allowance int
		want      string
	}{{"rk_test_meters", 0, "invoice_read"}, {"sk_test_weir", 2, "read_allowance"}, {"rk_test_invoices", 0, "plan_read"}, {"rk_test_prices", 0, "subscription_read"}} {
		r.round(r.keeper(tt.key, tt.allowance))
		if s := ok(store.Summarize(t.Context(), r.relay))[0]; !strings.Contains(s.Problem, tt.want) || s.ComparedAt != nil {
			t.Errorf("want %s: %+v", tt.want, s)
		}
	}
	r.round(r.keeper("sk_test_weir", 0))
	if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.Equal != 3 || s.Problem != "" {
		t.Errorf("%+v", s)
	}
}

func TestUsageWithoutALine(t *testing.T) {
	pgtest.Long(t)
	const classic = "billing_mode[type]=classic"
	swap := func(r *rig, sub object) {
		r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	}
	remove := func(r *rig, sub object) {
		r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][deleted]=true&items[1][price]="+r.price("calls", plain))
	}
	lost := []string{"100 no_line"}
	for name, tt := range map[string]struct {
		form string
		then func(*rig, object)
		want []string
	}{
		"price change, classic":  {classic, swap, lost},
		"price change, flexible": {"", swap, nil},
		"removed item, classic":  {classic, remove, lost},
		"removed item, flexible": {"", remove, nil},
		"cancelled":              {"", func(r *rig, sub object) { r.request("DELETE", 2*hour, "/v1/subscriptions/"+sub.ID, "") }, lost},
		"cancelled and invoiced": {"", func(r *rig, sub object) {
			r.request("DELETE", 2*hour, "/v1/subscriptions/"+sub.ID+"?invoice_now=true", "")
		}, nil},
		"current period":   {"", func(r *rig, _ object) { r.send("5", 3*day+hour, 3*day+hour) }, nil},
		"late for a trial": {"trial_period_days=1", func(r *rig, _ object) { r.send("5", hour, 2*day) }, nil},
		"paused": {"trial_period_days=1&trial_settings[end_behavior][missing_payment_method]=pause",
			func(r *rig, _ object) { r.send("5", 2*day, 2*day) }, nil},
		"a free tier": {"", func(r *rig, _ object) { r.customer = "cus_free"; r.send("5", hour, hour) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", plain, tt.form)
			r.send("100", hour, hour)
			tt.then(r, sub)
			k := r.keeper("sk_test_weir", 0, "tokens")
			if name == "a free tier" {
				k.Answers = []string{"no_subscription"}
			}
			for range 2 {
				if out, _ := r.round(k); out.Problem != "" {
					t.Error(out.Problem)
				}
				r.unsettled(tt.want...)
			}
			r.carried("")
			if tt.want == nil {
				return
			}
			plan := r.planCarry(&r.unsettled(tt.want...)[0])
			if name != "price change, classic" {
				if !strings.Contains(plan.Refused, "no subscription that would bill") {
					t.Errorf("%+v", plan.Decision)
				}
				return
			}
			if err := r.apply(plan); err != nil {
				t.Fatal(err)
			}
			r.round(k)
			r.unsettled()
			r.carried("100")
		})
	}
}

// A report names the usage that no invoice will bill on purpose, since the verdict counts it as not compared.
func TestReportNamesExcusedUsage(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.customer = "cus_free"
	r.send("5", hour, hour)
	k := r.answering("no_subscription")
	r.round(k)
	var report invoice.Report
	if err := invoice.Recall(t.Context(), scope.Config{DB: k.DB, Lane: k.Lane}, feeds.Query{}, &report); err != nil {
		t.Fatal(err)
	}
	if len(report.Unlined) != 0 || len(report.Excused) != 1 || !strings.Contains(report.Excused[0].Why, " 5 of `"+r.meter+"`") {
		t.Errorf("%+v", report)
	}
}

// Of several who carry the same usage, one succeeds, and the next invoice bills it.
func TestCarryOnce(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	r.enqueue("2", hour)
	r.send("7.5", hour, 2*day)
	k := r.keeper("sk_test_weir", 0)
	r.round(k)
	line := &r.unsettled("9.5 late unsent")[0]
	plans := []*store.Settlement{r.planCarry(line), r.planCarry(line), r.planCarry(line)}
	errs := make([]error, len(plans))
	var all sync.WaitGroup
	for i := range plans {
		all.Go(func() { errs[i] = r.apply(plans[i]) })
	}
	all.Wait()
	if left := slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, feeds.ErrChanged) }); len(left) != 1 || left[0] != nil {
		t.Fatalf("%v", left)
	}
	id := r.carried("7.5")[0]
	r.round(k)
	line = &r.unsettled("2 late unsent")[0]
	if plan := r.planCarry(line); plan.Refused == "" {
		t.Errorf("unsent usage would be carried: %+v", plan.Decision)
	}
	if err := r.apply(store.PlanWriteOff(line)); err != nil {
		t.Fatal(err)
	}
	r.round(k)
	r.unsettled()

	item := r.claim(id, present)
	r.deliver(item, present)
	r.accept(item, present)
	r.sandbox.Advance(day)
	r.wants("differs 100/109.5", "equal 0/0.", "equal 0/0.", "equal 7/7.5.")
}

func TestCarryForwardByItself(t *testing.T) {
	late := func(r *rig) { r.send("7", 2*hour, 2*day) }
	for name, tt := range map[string]struct {
		meter   string
		then    func(*rig)
		carried string
		left    []string
	}{
		"sum":         {"tokens", late, "7", nil},
		"count":       {"calls", func(r *rig) { late(r); late(r) }, "1 1", nil},
		"last":        {"seats", func(r *rig) { r.send("130", 2*hour, 2*day) }, "", []string{"30 late"}},
		"just before": {"tokens", func(r *rig) { r.send("3", hour, day+hour-30*time.Second); late(r) }, "7", []string{"3 late just_before"}},
		"made up for": {"tokens", func(r *rig) {
			r.post(hour, "/v1/billing/meter_events", "event_name=tokens&payload[value]=7&payload[stripe_customer_id]="+r.customer)
			late(r)
		}, "", nil},
		"restored": {"tokens", func(r *rig) {
			r.db.Exec(r, `UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '1 hour', now()))`)
			late(r)
		}, "", []string{"7 late"}},
		"correction": {"tokens", func(r *rig) { r.send("-7", hour, 2*day) }, "", []string{"-7 late"}},
		"floats": {"tokens", func(r *rig) {
			r.send("1205.67000293885", 2*hour, 2*day)
			r.send("0.000000000007", 2*hour, 2*day)
		}, "1205.67000293885 0.000000000007", nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			r.subscribe(tt.meter, plain, "")
			r.send("100", hour, hour)
			tt.then(r)
			for range 2 {
				r.round(r.keeper("sk_test_weir", 0, tt.meter))
				r.carried(tt.carried)
				r.unsettled(tt.left...)
			}
		})
	}
}

func TestNothingIsCarriedForAVoidInvoice(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "collection_method=send_invoice&days_until_due=30")
	r.send("7", hour, 2*day)
	r.round(r.keeper("sk_test_weir", 0))
	r.post(present, "/v1/invoices/"+r.unsettled("7 late")[0].Invoice+"/void", "")
	r.round(r.keeper("sk_test_weir", 0, "tokens"))
	r.carried("")
	r.unsettled("7 void")
}

// Usage that had no line is no difference once its line is found.
func TestALineArrivesForItsUsage(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	k := r.keeper("sk_test_weir", 0)
	r.round(k)
	r.db.Exec(t, `DELETE FROM weir.invoice_lines WHERE period_start < $1`, r.zero.Add(hour))
	r.rewrite.Store(new(func(asked *http.Request, reply map[string]any) int {
		if asked.URL.Path == "/v1/invoices" { // or the round would find the line again at once
			reply["data"] = []any{}
		}
		return 0
	}))
	r.round(k)
	r.unsettled("100 no_line")
	r.rewrite.Store(nil)
	r.db.Exec(t, `UPDATE weir.reconcilers SET invoices_progress = NULL`)
	r.round(k)
	if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.Equal != 3 || s.Unsettled != 0 {
		t.Errorf("%+v", s)
	}
}

func TestHeldWindowsCount(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test')`)
	r.db.Exec(t, fmt.Sprintf(`
		INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at, next_at, held, owed)
		VALUES ('usage', '%s', 'tokens', $1, '{}', $1::timestamptz + interval '1 hour', 'sum', 1, 9, 9, $1, now(), 'max_series', 9)`, r.customer), r.zero.Add(hour))
	r.round(r.keeper("sk_test_weir", 0, "tokens"))
	r.unsettled("9 held")
	r.carried("")
}

// The provider bills no less than 0, so a correction that was carried into a quiet period is lost.
func TestSwallowedCorrection(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("2", hour, hour)
	payload := fmt.Sprintf(`{"customer": %q, "meter": "tokens", "value": "-7", "timestamp": %d}`, r.customer, r.zero.Add(2*hour).Unix())
	item := r.claim(r.insert(ledger.Carry, payload), 2*hour)
	r.deliver(item, 2*hour)
	r.accept(item, 2*hour)
	r.round(r.keeper("sk_test_weir", 0))
	r.unsettled("-5 swallowed")
}

func TestCarryWarnsAfterARestore(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("7", 2*hour, 2*day)
	r.round(r.keeper("sk_test_weir", 0))
	line := &r.unsettled("7 late")[0]
	before := r.planCarry(line).Warning
	r.db.Exec(t, `UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '1 hour', now()))`)
	if after := r.planCarry(line).Warning; before != "" || !strings.Contains(after, "restore") {
		t.Errorf("warnings: %q before the restore, %q after it", before, after)
	}
}

// watching returns a keeper that has seen all items twice, and whose next round is due and no sweep.
func (r *rig) watching() *invoice.Keeper {
	k := r.keeper(fullKey, 0)
	k.Interval = hour
	for range 2 {
		r.round(k)
		r.due()
	}
	return k
}

func TestKeeperFollowsCancellations(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	it := r.send("100", hour, hour)
	k := r.watching()
	r.insert("adjustment", fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, it.Identifier()))
	r.round(k)
	r.unsettled("-100 unsent")
}

// A Feed need have none of the further abilities.
func TestKeeperFollowsAnyFeed(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.late("7")
	k := r.keeper(fullKey, 0)
	feed := k.Feed
	k.Feed = func() feeds.Feed { return struct{ feeds.Feed }{feed()} }
	r.round(k)
	r.unsettled("7 late")
}
