package reconcile_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/machine"
)

// More old hours than a page holds are removed, but not the one that still differs.
func TestOldHoursAreRemoved(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.round()
	r.db.Exec(t, `
INSERT INTO weir.buckets (exporter, mode, meter, customer, hour) SELECT 'stripe', 'test', 'm', i, '2020-01-01Z' FROM generate_series(1, 5100) i;
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at, resolved_at)
SELECT exporter, mode, meter, customer, hour, 'sum', 1, 2, 'provider', '', '[]', now() + interval '1 day', CASE customer WHEN '2' THEN hour END
  FROM weir.buckets WHERE customer IN ('1', '2');
UPDATE weir.reconcilers SET passes = 95, next_pass_at = clock_timestamp()`)
	if _, err := r.reconciler().RunIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	var left string
	err := r.pool.QueryRow(t.Context(), `SELECT ARRAY(SELECT customer FROM weir.buckets UNION ALL SELECT customer FROM weir.drifts LIMIT 5)::text`).Scan(&left)
	if err != nil || left != "{1,1}" {
		t.Errorf("want the bucket and the drift of customer 1, got %s, %v", left, err)
	}
}

func (r *rig) remove(accepted bool, want int64) {
	r.Helper()
	n, err := purge.Store{DB: r.pool}.RemoveAll(r.Context(), purge.Retention{Accepted: accepted}, 1)
	if err != nil || n != want {
		r.Fatalf("removed %d items, want %d: %v", n, want, err)
	}
}

// What weir has removed must not stand in for an item that Stripe lacks, nor look like a surplus.
func TestForgottenHoursProveNothing(t *testing.T) {
	for name, forget := range map[string]func(*rig){
		"items": func(r *rig) {
			r.remove(true, 3)
			if _, err := r.store.Confirm(r.Context(), []machine.Ref{r.ref(r.lose(usage{"cus_4", "tokens", "1", minute}))}); err != nil {
				r.Fatal(err)
			}
			r.remove(false, 1) // a later removal keeps the mark
		},
		"buckets": func(r *rig) {
			r.round()
			r.config.Keep = time.Hour
			r.db.Exec(r, `DELETE FROM weir.buckets`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			five := func(customer string) usage { return usage{customer, "tokens", "5", minute} }
			r.send(five("cus_1"), five("cus_2"), five("cus_3"))
			forget(r)
			r.doubt(five("cus_1"), false)
			lost := r.lose(five("cus_2"))
			r.remove(false, r.count(`SELECT count(*) FROM weir.deliveries WHERE state = 'confirmed'`))
			for _, customer := range []string{"cus_1", "cus_2", "cus_3"} {
				report := r.examine(reconcile.Query{Meter: "tokens", Customer: customer, From: r.hour})
				if len(report.Comparisons) != 1 || report.Comparisons[0].Status != reconcile.Forgotten {
					t.Fatalf("got %+v", report.Comparisons)
				}
				for _, v := range report.Comparisons[0].Verdicts() {
					if v.To != machine.None {
						t.Errorf("got %+v", v)
					}
				}
				if _, err := r.reconciler().Apply(t.Context(), report); err != nil {
					t.Fatal(err)
				}
			}
			r.round()
			r.states(machine.Accepted, lost)
			r.noDrift()
		})
	}
}

func TestHourThatDiffersIsNotForgotten(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.send(usage{"cus_1", "tokens", "10", minute}, usage{"cus_2", "tokens", "1", minute})
	r.foreign(usage{"cus_1", "tokens", "1", minute})
	r.round()
	r.remove(true, 1) // the confirmed one
	r.config.Keep = time.Hour
	r.foreign(usage{"cus_1", "tokens", "1", minute})
	r.round()
	wantDrift(t, r.drift(), "provider", "10", "12")
}
