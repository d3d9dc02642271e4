package reconcile_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

const minute = time.Minute

// For each formula, weir confirms what Stripe has counted, and nothing else.
func TestFormulas(t *testing.T) {
	pgtest.Long(t)
	tests := []struct {
		name    string
		sent    []usage
		lost    *usage // accepted by weir, never arrived
		foreign *usage
		side    string // of the drift, "" for none
		want    [2]string
	}{
		{"sum", []usage{{"cus_1", "tokens", "5", minute}, {"cus_1", "tokens", "7.25", 2 * minute}}, nil, nil, "", [2]string{}},
		{"sum, corrected below zero", []usage{{"cus_1", "tokens", "5", minute}, {"cus_1", "tokens", "-9", 2 * minute}}, nil, nil, "", [2]string{}},
		{"sum of nothing", []usage{{"cus_1", "tokens", "5", minute}, {"cus_1", "tokens", "-5", 2 * minute}}, nil, nil, "", [2]string{}},
		{"sum, tenths", []usage{{"cus_1", "tokens", "0.1", minute}, {"cus_1", "tokens", "0.2", minute}, {"cus_1", "tokens", "0.000000000001", minute}}, nil, nil, "", [2]string{}},
		{"sum, 15 digits", []usage{{"cus_1", "tokens", "999999999999999", minute}}, nil, nil, "", [2]string{}},
		{"sum, lost", []usage{{"cus_1", "tokens", "5", minute}}, &usage{"cus_1", "tokens", "3", minute}, nil, "weir", [2]string{"8", "5"}},
		{"sum, all lost", nil, &usage{"cus_1", "tokens", "3", minute}, nil, "weir", [2]string{"3", "0"}},
		{"sum, foreign", []usage{{"cus_1", "tokens", "5", minute}}, nil, &usage{"cus_1", "tokens", "2", minute}, "provider", [2]string{"5", "7"}},
		{"count", []usage{{"cus_1", "calls", "5", minute}, {"cus_1", "calls", "5", 2 * minute}}, nil, nil, "", [2]string{}},
		{"count, lost", []usage{{"cus_1", "calls", "5", minute}}, &usage{"cus_1", "calls", "9", minute}, nil, "weir", [2]string{"2", "1"}},
		{"count, foreign", []usage{{"cus_1", "calls", "5", minute}}, nil, &usage{"cus_1", "calls", "9", minute}, "provider", [2]string{"1", "2"}},
		{"last", []usage{{"cus_1", "seats", "5", 2 * minute}, {"cus_1", "seats", "4", minute}}, nil, nil, "", [2]string{}},
		{"last, in one second", []usage{{"cus_1", "seats", "5", minute}, {"cus_1", "seats", "4", minute}}, nil, nil, "", [2]string{}},
		{"last, lost", []usage{{"cus_1", "seats", "5", minute}}, &usage{"cus_1", "seats", "6", 2 * minute}, nil, "weir", [2]string{"6", "5"}},
		{"last, foreign", []usage{{"cus_1", "seats", "5", minute}}, nil, &usage{"cus_1", "seats", "9", 3 * minute}, "provider", [2]string{"5", "9"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			ids := r.send(tt.sent...)
			if tt.lost != nil {
				ids = append(ids, r.lose(*tt.lost))
			}
			if tt.foreign != nil {
				r.foreign(*tt.foreign)
			}
			r.round()
			if tt.side == "" {
				r.states(machine.Confirmed, ids...)
				r.noDrift()
				return
			}
			r.states(machine.Accepted, ids...)
			wantDrift(t, r.drift(), tt.side, tt.want[0], tt.want[1])
		})
	}
}

func report(r *rig, id int64) {
	r.Helper()
	var identity []byte
	if err := r.pool.QueryRow(r.Context(), `SELECT identity FROM weir.outbox WHERE id = $1`, id).Scan(&identity); err != nil {
		r.Fatal(err)
	}
	ids, err := r.store.Report(r.Context(), machine.Destination{Exporter: "stripe", Mode: "test"}, []machine.Refusal{{Identity: [32]byte(identity), Code: "meter_event_customer_not_found"}})
	if err != nil || len(ids) != 1 {
		r.Fatalf("report: %v, %v", ids, err)
	}
}

// Usage that arrives in a confirmed hour is compared together with what is confirmed, even if those items are gone.
func TestLateArrivals(t *testing.T) {
	for _, meter := range []string{"tokens", "calls", "seats"} {
		t.Run(meter, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			r.send(usage{"cus_1", meter, "5", 3 * minute}, usage{"cus_1", meter, "6", 2 * minute})
			r.round()
			r.db.Exec(t, `WITH items AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`)
			late := r.send(usage{"cus_1", meter, "-2", minute})
			r.round()
			r.states(machine.Confirmed, late...)
			r.noDrift()
			again := r.send(usage{"cus_1", meter, "8", 9 * minute})
			lost := r.lose(usage{"cus_1", meter, "1", 10 * minute})
			r.round()
			r.states(machine.Accepted, append(again, lost)...)
			if d := r.drift(); d.Side != "weir" && meter != "seats" {
				t.Errorf("got %+v", d)
			}
		})
	}
}

// Stripe has forgotten the identifier when weir sends the item again: it counts both.
func TestBilledTwice(t *testing.T) {
	r := newRig(t, sandbox.Config{UniquenessWindow: time.Minute, IdempotencyWindow: time.Minute})
	other := r.send(usage{"cus_1", "tokens", "2", minute}, usage{"cus_1", "tokens", "5", minute}) // the latter was sent once
	id := r.doubt(usage{"cus_1", "tokens", "5", minute}, true)
	r.sandbox.Advance(2 * time.Minute)
	r.retry(id)
	items := r.claim(id)
	r.deliver(items)
	r.accept(items)
	if n := r.sandbox.Totals().BilledAgain; n != 1 {
		t.Fatalf("the sandbox billed %d again", n)
	}
	r.round()
	r.states(machine.Accepted, id, other[0])
	d := r.drift()
	wantDrift(t, d, "provider", "12", "17")
	if len(d.Candidates) != 1 || d.Candidates[0].ID != id || !strings.Contains(d.Candidates[0].Why, "twice") {
		t.Errorf("want item %d as counted twice, got %+v", id, d.Candidates)
	}
}

// A cancellation takes its event out of both sums.
func TestCancellations(t *testing.T) {
	for meter, side := range map[string]string{"tokens": "", "calls": "", "seats": "unclear"} {
		t.Run(meter, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			ids := r.send(usage{"cus_1", meter, "5", minute}, usage{"cus_1", meter, "7", 2 * minute})
			r.round()
			r.states(machine.Confirmed, ids...)
			var identifier string
			if err := r.pool.QueryRow(t.Context(), `SELECT identifier FROM weir.items WHERE id = $1`, ids[1]).Scan(&identifier); err != nil {
				t.Fatal(err)
			}
			id := r.insert("adjustment", fmt.Sprintf(`{"meter": %q, "cancel": %q}`, meter, identifier))
			items := r.claim(id)
			r.deliver(items)
			r.accept(items)
			r.round()
			if side != "" {
				r.states(machine.Accepted, id)
				if d := r.drift(); d.Side != side {
					t.Errorf("got %+v", d)
				}
				return
			}
			r.states(machine.Confirmed, id)
			r.noDrift()
		})
	}
}

// Usage is taken back once, whether its other cancellations come in the same round or in a later one.
func TestRepeatedCancellations(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.send(usage{"cus_1", "tokens", "5", minute})
	items := r.claim(r.enqueue(usage{"cus_1", "tokens", "7", minute}))
	r.deliver(items)
	r.accept(items)
	cancel := fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, items[0].Identifier())
	for range 2 {
		ids := []int64{r.insert("adjustment", cancel), r.insert("adjustment", cancel)}
		cancels := r.claim(ids...)
		r.deliver(cancels)
		r.accept(cancels)
		r.round()
		r.states(machine.Confirmed, ids...)
		r.noDrift()
		r.wantBucket(5)
	}
}

// weir's sum never had a rejected item, so cancelling it takes nothing off.
func TestCancellationOfARejectedItem(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "tokens", "5", minute})
	items := r.claim(r.enqueue(usage{"cus_1", "tokens", "7", minute}))
	r.deliver(items)
	r.accept(items)
	cancel := r.claim(r.insert("adjustment", fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, items[0].Identifier())))
	r.deliver(cancel)
	r.accept(cancel)
	to := machine.Destination{Exporter: items[0].Exporter, Mode: items[0].Mode}
	refusals := []machine.Refusal{{Identity: items[0].Identity, Code: "invalid"}}
	if _, err := machine.NewStore(r.pool, machine.DefaultPolicy()).Report(t.Context(), to, refusals); err != nil {
		t.Fatal(err)
	}
	r.states(machine.Rejected, items[0].ID)
	r.round()
	r.states(machine.Confirmed, ids[0], cancel[0].ID)
	r.noDrift()
}

// A bucket with an item in flight isn't compared, and has no drift.
func TestBucketsInFlightWait(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "tokens", "5", minute})
	id := r.enqueue(usage{"cus_1", "tokens", "2", minute})
	items := r.claim(id)
	r.deliver(items) // arrived, and weir doesn't know yet
	r.round()
	r.states(machine.Accepted, ids...)
	r.noDrift()
	r.accept(items)
	r.round()
	r.states(machine.Confirmed, append(ids, id)...)

	// What was accepted within Grace waits too.
	r.config.Grace = time.Hour
	late := r.lose(usage{"cus_1", "tokens", "9", minute})
	r.round()
	r.states(machine.Accepted, late)
	r.noDrift()
}

// Hours that aren't over aren't compared.
func TestCurrentHourWaits(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.hour = time.Now().Add(2 * time.Minute).UTC().Truncate(time.Hour) // it doesn't end during the test
	lost := r.lose(usage{"cus_1", "tokens", "9", 0})
	r.round()
	r.states(machine.Accepted, lost)
	r.noDrift()
}

// Meters whose events replace each other are left alone, and cost no request.
func TestPreAggregatedMetersAreLeftAlone(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "hourly", "5", minute}, usage{"cus_1", "hourly", "6", minute})
	r.round()
	r.states(machine.Accepted, ids...)
	r.noDrift()
	if n := testutil.CollectAndCount(r.registry, "weir_reconcile_requests_total"); n != 1 {
		t.Fatalf("no counter: %d", n)
	}
}

// Many items are confirmed in portions.
func TestPortions(t *testing.T) {
	pgtest.Long(t)
	r := newRig(t, sandbox.Config{})
	var list []usage
	for range 1200 {
		list = append(list, usage{"cus_1", "tokens", "0.5", minute})
	}
	ids := r.send(list...)
	r.round()
	r.states(machine.Confirmed, ids...)
	if n := r.count(`SELECT events FROM weir.buckets WHERE value = 600`); n != 1200 {
		t.Errorf("the bucket holds %d", n)
	}
}

// Usage that others report shows up if a person asks for whole hours.
func TestExamineSeesForeignHours(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.foreign(usage{"cus_1", "tokens", "3", 61 * minute})
	r.send(usage{"cus_1", "tokens", "5", minute})
	got := r.examine(reconcile.Query{Meter: "tokens", Customer: "cus_1", From: r.hour, To: r.hour.Add(4 * time.Hour)})
	if len(got.Comparisons) != 2 || got.Requests != 1 || got.Comparisons[0].Status != reconcile.Agrees || got.Comparisons[1].Status != reconcile.Differs ||
		got.Comparisons[1].Side() != "provider" {
		t.Errorf("got %+v", got)
	}
}

// A report may come before weir knows of the acceptance: then accepting the item rejects it. A reported item that is
// uncertain is known to be refused.
func TestLateReports(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	item := r.claim(r.enqueue(usage{"cus_1", "tokens", "2", minute}))
	doubted := r.doubt(usage{"cus_1", "tokens", "3", minute}, false)
	err := pgx.BeginFunc(t.Context(), r.pool, func(tx pgx.Tx) error {
		var identity []byte
		if err := tx.QueryRow(t.Context(), `SELECT identity FROM weir.outbox WHERE id = $1`, doubted).Scan(&identity); err != nil {
			return err
		}
		other := [32]byte(identity)
		return reconcile.RecordReportedFailures(t.Context(), tx, []reconcile.ReportedFailure{
			{Exporter: "stripe", Event: "evt_1", Code: "archived_meter", Detail: "it is archived", Identity: &item[0].Identity, Events: 1},
			{Exporter: "stripe", Event: "evt_1", Code: "archived_meter", Detail: "it is archived", Identity: &other, Events: 1},
			{Exporter: "stripe", Event: "evt_1", Code: "archived_meter", Meter: "mtr_1", Events: 4},
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	r.accept(item)
	doubts := r.examine(reconcile.Query{Uncertain: true})
	if len(doubts.Comparisons) != 1 || doubts.Comparisons[0].Doubts[0].Verdict != reconcile.Reported {
		t.Errorf("got %+v", doubts)
	}
	r.round()
	r.states(machine.Rejected, item[0].ID)
	var cause string
	if err := r.pool.QueryRow(t.Context(), `SELECT last_error FROM weir.deliveries WHERE id = $1`, item[0].ID).Scan(&cause); err != nil || cause != "archived_meter: it is archived" {
		t.Errorf("last_error %q, %v", cause, err)
	}
	if n := r.count(`SELECT count(*) FROM weir.suspects WHERE settled_at IS NULL`); n != 1 {
		t.Errorf("%d reported failures are open, want that of the uncertain item", n)
	}
}

// A customer whom Stripe doesn't have holds nobody else back.
func TestUnknownCustomer(t *testing.T) {
	r := newRig(t, sandbox.Config{Customers: []sandbox.Customer{{ID: "cus_2"}}})
	gone := r.lose(usage{"cus_1", "tokens", "5", minute})
	other := r.send(usage{"cus_2", "tokens", "5", minute})
	r.round()
	r.states(machine.Rejected, gone)
	r.states(machine.Confirmed, other...)
	r.noDrift()
}

// If more items wait than MaxItems, a round compares whole buckets of some of them; later rounds compare the others.
func TestParts(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	var ids []int64
	for i := range 12 {
		customer := fmt.Sprintf("cus_%d", i)
		ids = append(ids, r.send(usage{customer, "tokens", "1", 0}, usage{customer, "tokens", "2", minute})...)
	}
	r.config.MaxItems = 8
	c := r.reconciler()
	for range 8 {
		r.roundWith(c)
		r.noDrift()
	}
	r.states(machine.Confirmed, ids...)
}

// The next process reads items again that the lane would not send: its configuration may be able to.
func TestUnreadableItemsAreLookedAtAgain(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "tokens", "1", minute})
	known := r.config.Records
	r.config.Records = blind{known}
	r.round()
	r.states(machine.Accepted, ids...)
	if err := testutil.GatherAndCompare(r.registry, strings.NewReader(`
# HELP weir_reconcile_unreadable_items Accepted items that can't be confirmed because the lane's current configuration would not send them, by exporter.
# TYPE weir_reconcile_unreadable_items gauge
weir_reconcile_unreadable_items{exporter="stripe"} 1
`), "weir_reconcile_unreadable_items"); err != nil {
		t.Error(err)
	}
	r.config.Records = known
	r.round()
	r.states(machine.Confirmed, ids...)
}

// blind reads no item.
type blind struct{ reconcile.Records }

func (blind) Usage(*machine.Item) (ledger.Usage, bool) { return ledger.Usage{}, false }
