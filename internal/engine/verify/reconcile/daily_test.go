package reconcile_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// dailyRig has the default pace and interval, and the allowance of 1,000 paid invoices.
func dailyRig(t *testing.T) *rig {
	r := newRig(t, sandbox.Config{})
	r.config.Daily = true
	r.config.RequestsPerHour = 0
	r.config.Interval = 0
	r.hour = r.hour.Add(-48 * time.Hour)
	r.db.Exec(t, `INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads, reads_at, allotment, invoices_at)
		VALUES ('stripe', '', now(), 0, now() - interval '15 minutes', 500000, now())`)
	return r
}

// sendEach sends an item for each of some customers.
func (r *rig) sendEach(customers int) []int64 {
	var all []usage
	for i := range customers {
		all = append(all, usage{fmt.Sprint("cus_", i), "tokens", "1", 0})
	}
	return r.send(all...)
}

// age moves all acceptances back.
func (r *rig) age(by string) {
	r.db.Exec(r, `SET LOCAL session_replication_role = replica;
		UPDATE weir.deliveries SET accepted_at = accepted_at - interval '`+by+`'`)
}

func (r *rig) wantSpent(want int64) {
	r.Helper()
	if got := r.count(`SELECT coalesce(sum(value::int), 0) FROM weir.reconcilers, jsonb_each_text(spent)`); got != want {
		r.Errorf("%d requests are spent, want %d", got, want)
	}
}

// Neither the usual pace nor MaxItems limits a round, and a dropped event is found.
func TestDailyRoundTakesAllThatIsDue(t *testing.T) {
	r := dailyRig(t)
	r.config.MaxItems = 7
	ids := r.sendEach(30)
	r.lose(usage{"cus_dropped", "tokens", "7", 0})
	r.age("25 hours")
	r.round()
	r.states(machine.Confirmed, ids...)
	wantDrift(t, r.drift(), "weir", "7", "0")
	r.wantSpent(31)
}

// After half a day, about half of the series have had their time of day.
func TestDailyRoundsSpreadTheSeries(t *testing.T) {
	r := dailyRig(t)
	r.sendEach(60)
	r.age("12 hours")
	r.round()
	if n := r.count(`SELECT count(*) FROM weir.buckets`); n < 15 || n > 45 {
		t.Errorf("%d of 60 series are compared", n)
	}
}

func TestDailyRoundKeepsTheUsualPace(t *testing.T) {
	r := dailyRig(t)
	r.sendEach(6)
	r.db.Exec(t, `UPDATE weir.reconcilers SET reads = 100, reads_at = now()`)
	r.round()
	r.wantSpent(3)

	// A small account gets 42 requests a day.
	r.db.Exec(t, `UPDATE weir.reconcilers SET allotment = 0, passes = 0`)
	for range 4 {
		r.round()
	}
	r.wantSpent(3 + 2)
}

// The last request that rounds may make goes to the busiest series, and the reserve of invoices and periods stays.
func TestDailyRoundPrefersTheMostItems(t *testing.T) {
	r := dailyRig(t)
	quiet := r.sendEach(5)
	busy := r.send(usage{"cus_busy", "tokens", "1", time.Hour}, usage{"cus_busy", "tokens", "1", 2 * time.Hour})
	r.age("25 hours")
	r.db.Exec(t, `UPDATE weir.reconcilers SET spent = jsonb_build_object(current_date, 149999)`)
	for range 2 {
		r.db.Exec(t, `UPDATE weir.reconcilers SET reads = 100`)
		r.round()
	}
	r.states(machine.Confirmed, busy...)
	r.states(machine.Accepted, quiet...)
	r.wantSpent(150_000)
}

// limitedOnce refuses the first request for sums.
type limitedOnce struct {
	reconcile.Records
	refused bool
}

func (l *limitedOnce) Summaries(ctx context.Context, q reconcile.SummaryRequest) (map[int64]decimal.Decimal, error) {
	if !l.refused {
		l.refused = true
		return nil, &stripe.RefusedError{Status: http.StatusTooManyRequests}
	}
	return l.Records.Summaries(ctx, q)
}

func TestDailyRoundWaitsForARateLimit(t *testing.T) {
	t.Parallel()
	r := dailyRig(t)
	r.config.Records = &limitedOnce{Records: r.config.Records}
	ids := r.sendEach(2)
	r.round()
	r.states(machine.Confirmed, ids...)
	r.wantSpent(3)
}

// A bucket gets one entry, although its items are read in several portions.
func TestPortionsShareAnEntry(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.MaxItems = 2
	for range 6 {
		r.lose(usage{"cus_1", "tokens", "1", 0})
	}
	r.round()
	if n := r.count(`SELECT count(*) FROM weir.awaiting`); n != 1 {
		t.Errorf("%d entries", n)
	}
}

// renaming reads another customer than the payload names.
type renaming struct{ reconcile.Records }

func (n renaming) Usage(item *machine.Item) (ledger.Usage, bool) {
	u, ok := n.Records.Usage(item)
	if u.Customer == "cus_old" {
		u.Customer = "cus_1"
	}
	return u, ok
}

// Portions change no result, and the items of a differing hour are there for a decision.
func TestReviewWorksInPortions(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Records = renaming{r.config.Records}
	ids := []int64{r.lose(usage{"cus_old", "tokens", "5", 0})}
	r.foreign(usage{"cus_1", "tokens", "5", 0})
	for i := range 6 {
		ids = append(ids, r.send(usage{"cus_1", "tokens", "1", time.Duration(i/2) * -30 * time.Hour})...)
	}
	dropped := r.lose(usage{"cus_2", "tokens", "7", 0})
	whole := r.examine(reconcile.Query{})

	r.config.MaxItems = 1
	report, confirmed, err := r.reconciler().Review(t.Context(), reconcile.Query{MaxRequests: 10}, true)
	if err != nil || confirmed != len(ids) || report.Requests != 4 || report.Skipped != 0 || len(report.Comparisons) != 4 {
		t.Fatalf("confirmed %d: %+v, %v", confirmed, report, err)
	}
	for i, got := range report.Comparisons {
		want := whole.Comparisons[i]
		if got.Key != want.Key || got.Status != want.Status || got.Items != want.Items ||
			got.Status == reconcile.Differs && got.Fingerprint("missing") != want.Fingerprint("missing") {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	r.states(machine.Confirmed, ids...)
	r.states(machine.Accepted, dropped)
	wantDrift(t, r.drift(), "weir", "7", "0")
}
