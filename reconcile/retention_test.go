package reconcile_test

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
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
