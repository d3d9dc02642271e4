package invoice_test

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// confirming gives a keeper a reconciler.
func confirming(k *invoice.Keeper) *invoice.Keeper {
	c := reconcile.Config{DB: k.DB, Exporter: k.Lane, Records: k.Records, Grace: time.Microsecond}
	c.Logger = slog.New(slog.DiscardHandler)
	for _, d := range k.Databases {
		c.Databases = append(c.Databases, reconcile.Database{Label: d.Label, DB: d.DB})
		c.Label = k.Databases[0].Label
	}
	k.Reconciler = ok(reconcile.New(c))
	return k
}

// confirmed checks the values of the confirmed items.
func (r *rig) confirmed(want string) {
	r.Helper()
	got := ok(fetch.Value[string](r.Context(), r.db.Pool(), "read items", `
		SELECT coalesce(string_agg(coalesce(o.payload ->> 'value', 'cancel'), ' ' ORDER BY id), '')
		  FROM weir.outbox o JOIN weir.deliveries d USING (id) WHERE d.state = 'confirmed'`))
	if got != want {
		r.Errorf("confirmed %q, want %q", got, want)
	}
}

// drop has the provider accept usage of the first hours, and not count it.
func (r *rig) drop(value string) { r.accept(r.claim(r.enqueue(value, hour), hour), hour) }

// sumsAgree compares all of the customer's hours with the provider's sums.
func (r *rig) sumsAgree(k *invoice.Keeper) {
	r.Helper()
	r.sandbox.Advance(2 * time.Minute)
	q := reconcile.Query{Customer: r.customer, Meter: r.meter, From: r.zero, MaxRequests: 10}
	hours := ok(k.Reconciler.Examine(r.Context(), q)).Comparisons
	for _, f := range hours {
		if f.Status != reconcile.Agrees {
			r.Errorf("%s: %s, %s against %s", f.Hour, f.Status, f.Expected, f.Found)
		}
	}
	if len(hours) == 0 {
		r.Error("no hour was compared")
	}
}

// A line confirms exactly the items that the provider must have counted, and hourly sums still agree afterwards.
func TestLinesConfirmItems(t *testing.T) {
	pgtest.Long(t)
	const thousands = plain + "&transform_quantity[divide_by]=1000&transform_quantity[round]=up"
	second := func(r *rig) { r.send("7", 3*hour, 3*hour) }
	for name, tt := range map[string]struct {
		meter, price string
		then         func(*rig)
		want         string
		drifts       bool
	}{
		"sum":          {then: second, want: "100 7"},
		"count":        {meter: "calls", then: second, want: "100 7"},
		"last":         {meter: "seats", then: second, want: "100 7"},
		"not invoiced": {then: func(r *rig) { r.send("7", 3*day+hour, 3*day+hour) }, want: "100"},
		"carried":      {then: func(r *rig) { r.send("7", hour, 2*day) }, want: "100"},
		"dropped":      {then: func(r *rig) { r.drop("7") }, drifts: true},
		"truncated":    {then: func(r *rig) { r.drop("0.5") }, want: "100", drifts: true},
		"divided": {price: thousands, want: "5000", drifts: true, then: func(r *rig) {
			r.send("5000", hour, hour)
			r.drop("7")
		}},
		"levels of one second": {meter: "seats", want: "7", then: func(r *rig) {
			r.send("5", hour, hour)
			second(r)
		}},
		"cancelled": {want: "100 5 cancel", then: func(r *rig) {
			it := r.send("5", hour, hour)
			id := r.insert("adjustment", fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, it.Identifier()))
			r.db.Exec(r, `UPDATE weir.deliveries SET accepted_at = now(), first_attempt_at = now() WHERE id = $1`, it.ID)
			cancel := r.claim(id, 2*hour)
			r.deliver(cancel, 2*hour)
			r.accept(cancel, 2*hour)
			r.db.Exec(r, `UPDATE weir.deliveries SET accepted_at = $2, first_attempt_at = $2 WHERE id = $1`, it.ID, r.zero.Add(hour))
		}},
		"an uncertain item makes up for a dropped one": {drifts: true, then: func(r *rig) {
			r.drop("7")
			it := r.claim(r.enqueue("7", hour), hour)
			r.deliver(it, hour)
			ok(r.store.Doubt(r.Context(), []machine.Failure{{Ref: it.Ref(), Code: "timeout"}}))
			r.round(r.keeper("sk_test_weir", 0))
			if err := r.apply(store.PlanWriteOff(&r.unsettled("7 uncertain")[0])); err != nil {
				r.Fatal(err)
			}
		}},
		"in doubt after a failover": {want: "7", then: func(r *rig) {
			r.db.Exec(r, `UPDATE weir.deliveries SET provider_ref = 'duplicate'`)
			second(r)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{TransformedQuantity: true}, present)
			r.subscribe(cmp.Or(tt.meter, "tokens"), cmp.Or(tt.price, plain), "")
			r.send("100", hour, hour)
			tt.then(r)
			k := confirming(r.keeper("sk_test_weir", 0, "tokens"))
			for range 2 { // as after a crash before the line was postponed
				r.db.Exec(t, `UPDATE weir.invoice_lines SET prove_at = now()`)
				r.round(k)
				r.confirmed(tt.want)
			}
			if !tt.drifts {
				r.sumsAgree(k)
			}
		})
	}
}

// An item gets another claim after its line has read it. It isn't confirmed, and doesn't hold up the others.
func TestItemChangesBeforeItIsConfirmed(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	changed := r.send("7", hour, hour)
	k := r.keeper(fullKey, 0)
	k.DB = watchedDB{DB: r.relay, before: func(sql string) {
		if strings.Contains(sql, "weir.drifts") {
			r.db.Exec(t, `UPDATE weir.deliveries SET lease_token = lease_token + 1 WHERE id = $1`, changed.ID)
		}
	}}
	r.round(confirming(k))
	r.confirmed("100")
	if got := r.text(`SELECT sum(value)::text FROM weir.buckets`); got != "100" {
		t.Errorf("the buckets have %s, want 100", got)
	}
}

func TestLinesConfirmInAllDatabases(t *testing.T) {
	a, b := newPair(t)
	a.twin(b, "80")
	k := confirming(a.before(b))
	a.round(k)
	a.confirmed("80")
	b.confirmed("40 80")
	a.send("7", hour, 3*day)
	a.sumsAgree(k)
}

// Items that a line can't prove are confirmed once no sum can either, if nothing is left to bill.
func TestClosedLinesConfirmOldItems(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{}, 62*day)
	for _, value := range []string{"1", "2"} {
		r.subscribe("tokens", plain, "cancel_at_period_end=true")
		r.drop(value)
	}
	r.subscribe("tokens", plain, "trial_period_days=1&cancel_at="+fmt.Sprint(r.zero.Add(2*day).Unix()))
	r.drop("3")
	k := confirming(r.keeper("sk_test_weir", 0))
	ok(k.Reads.Left(t.Context()))
	r.db.Exec(t, `UPDATE weir.reconcilers SET invoices_progress = jsonb_build_object('mode', 'test', 'active_at', now(),
		'from', $1::timestamptz, 'position', jsonb_build_object('since', $1::timestamptz))`, r.zero.Add(-hour))
	r.round(k)
	r.confirmed("3")
	line := ok(store.List(t.Context(), k.DB, store.Filter{Customer: "cus_1", Unsettled: true}))[0]
	if err := r.apply(store.PlanWriteOff(&line)); err != nil {
		t.Fatal(err)
	}
	r.round(k)
	r.confirmed("1 3")
}

// Invoices confirm many items at once. Removing the oldest of them must not keep later lines from being compared.
func TestRemovalAfterAnInvoice(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	old := r.send("1", -20*day, 0)
	r.send("100", 2*hour, 2*hour)
	r.round(confirming(r.keeper("sk_test_weir", 0)))
	ok(r.store.Confirm(t.Context(), []machine.Ref{old.Ref()}))
	r.db.Exec(t, `UPDATE weir.deliveries SET confirmed_at = now() - interval '19 days' WHERE id = $1`, old.ID)
	if n := ok(purge.Store{DB: r.relay}.RemoveAll(t.Context(), purge.Retention{Keep: 10 * day}, 100)); n != 1 {
		t.Fatalf("removed %d items", n)
	}
	r.wants("equal 100/100", "equal", "equal")
}

// One of two subscriptions has an equal line. Its items wait while the other line bills them twice.
func TestDisputedItemsAreNotConfirmed(t *testing.T) {
	r := newKept(t)
	first := r.subscribe("tokens", plain, "")
	r.use("100", hour)
	r.subscribeAgain(2*hour, "")
	r.use("40", 3*hour)
	r.cancelNow(first, 5*hour, "invoice_now=true")
	r.round(confirming(r.keeper(fullKey, 0)))
	r.unsettled("-40 billed_twice")
	r.confirmed("100")
}
