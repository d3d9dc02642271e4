//lint:file-ignore SA1019 this file is written against release 77ac999

package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// refused is an exporter whose credentials are wrong.
type refused struct{}

func (refused) Limits() exporter.Limits {
	return exporter.Limits{Calls: 1, Batch: 1, Timeout: time.Second}
}

func (refused) Deliver(context.Context, []machine.Item) []exporter.Outcome {
	return []exporter.Outcome{{Kind: exporter.Retry, Signal: exporter.Unauthorized, Code: "key", Cost: machine.Unsent}}
}

// books has only the methods of reconcile.Books.
type books struct{ reconcile.Books }

var _ func(stripe.Books, context.Context, reconcile.Reading) (map[int64]decimal.Decimal, error) = stripe.Books.Read

var _ func(reconcile.Books, context.Context, reconcile.Reading) (map[int64]decimal.Decimal, error) = reconcile.Books.Read

// These names lead through two aliases. They have their old fields, and their old values also in JSON.
func TestFindingsOfTheFirstRelease(t *testing.T) {
	at := time.Date(2026, time.March, 1, 14, 0, 0, 0, time.UTC)
	_ = reconcile.Reading{Meter: reconcile.Meter{}, Customer: "cus_1", From: at, To: at}
	doubt := reconcile.Doubt{
		ID: 7, Token: 1, Identity: [32]byte{}, State: machine.Uncertain, Value: decimal.NewFromInt(5), At: at,
		Verdict: reconcile.Counted, Why: "the sum has it",
	}
	finding := reconcile.Finding{Standing: reconcile.Differs, Doubts: []reconcile.Doubt{doubt}}
	standings := []reconcile.Standing{reconcile.Agrees, finding.Standing, reconcile.Unclear}

	got, err := json.Marshal([]any{standings, finding.Doubts[0].ID, finding.Doubts[0].Why})
	must(t, err)
	if want := `[["agrees","differs","unclear"],7,"the sum has it"]`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The deprecated Go names don't only compile: they have their effect.
func TestProgramOfTheFirstRelease(t *testing.T) {
	ctx, db, log := t.Context(), pgtest.Migrated(t), slog.New(slog.NewTextHandler(t.Output(), nil))
	provider := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens", Formula: sandbox.FormulaSum}}})
	defer provider.Close()
	server := httptest.NewServer(provider.Handler())
	defer server.Close()
	hour := time.Now().Truncate(time.Hour).Add(-3 * time.Hour)
	e, err := stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL, Calls: 3, Mapping: stripe.Mapping{
		Version: "2", Accepts: []string{"1"}, Features: map[string]stripe.Feature{"chat": {Meter: "tokens", Format: stripe.Integer, Since: hour}},
	}})
	must(t, err)
	var findings []stripe.Finding
	if findings, err = e.Inspect(ctx); err != nil || len(findings) > 0 || e.Limits().Concurrency != 3 {
		t.Errorf("findings %v, %v, limits %+v", findings, err, e.Limits())
	}
	for ref, item := range []struct {
		lane string
		at   time.Time
	}{{"stripe", hour}, {"stripe", hour.Add(-time.Hour)}, {"own", hour}} {
		db.Exec(t, `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb, exporter => $3)`, fmt.Sprint(ref),
			fmt.Sprintf(`{"customer": "cus_1", "feature": "chat", "value": 5, "timestamp": %d}`, item.at.Unix()), item.lane)
	}

	pool, err := relay.Open(ctx, db.URL(), 2, 4)
	must(t, err)
	defer pool.Close()
	policy := machine.Policy{Lease: 2 * time.Minute, Base: time.Second, Cap: time.Second, Attempts: 2, Horizon: time.Hour}
	store := machine.NewStore(pool, policy)
	if d := policy.Backoff(9); d < time.Second || d > 2*time.Second || (&machine.Item{Attempts: 2}).Exhausted(policy) != "" {
		t.Errorf("the policy's fields have no effect: backoff %v", d)
	}
	if due, err := store.Upcoming(ctx, "stripe", 9); err != nil || len(due) != 2 {
		t.Errorf("upcoming: %v, %v", due, err)
	}
	if (replication.Config{Fuse: -1}).Validate() == nil {
		t.Error("Fuse has no effect")
	}
	r, err := relay.New(relay.Config{
		Pool: pool, Policy: policy, Logger: log, Replication: &replication.Config{URL: db.URL(), Slot: db.Name(), Logger: log},
		Lanes: []relay.LaneConfig{{Name: "own", Exporter: refused{}}, {Name: "stripe", Exporter: e.Sender()}},
	})
	must(t, err)
	running, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- r.Run(running) }()
	defer func() { stop(); must(t, <-ended) }()
	pgtest.Eventually(t, 2*time.Minute, func() error {
		first, _ := store.Look(ctx, []int64{1})
		waiting, _ := store.Attention(ctx, []string{"stripe"}) // the item from before the cutover
		s := r.Status()
		view := (*checkpoint.View)(s.Checkpoint)
		if len(first) == 0 || first[0].State != machine.Accepted || waiting["stripe"] != 1 || s.Lanes[0].Paused != "unauthorized" ||
			s.Stream.Mode != replication.Streaming || view == nil || view.At == 0 {
			return fmt.Errorf("item 1 %v, waiting %v, status %+v", first, waiting, s)
		}
		return nil
	})
	var finding checkpoint.Finding
	if finding, err = r.Audit(ctx); err != nil || finding.At == 0 || finding.Real.Get("stripe", machine.Accepted) != 1 || !finding.Kept.Equal(finding.Real) {
		t.Errorf("audit: %+v, %v", finding, err)
	}

	reconciler, err := reconcile.New(reconcile.Config{DB: pool, Exporter: "stripe", Books: books{e.Books()}, Settle: time.Nanosecond, ReadsPerHour: 9, Portion: 9, Logger: log})
	must(t, err)
	var report *reconcile.Report
	if report, err = reconciler.Examine(ctx, reconcile.Query{Reads: 5}); err != nil || report.Reads != 1 || len(report.Findings) != 1 || report.Findings[0].Standing != reconcile.Agrees {
		t.Errorf("examine: %+v, %v", report, err)
	}
	tx, err := pool.Begin(ctx)
	must(t, err)
	defer tx.Rollback(ctx) //nolint:errcheck // nothing is to be kept
	must(t, reconcile.NoteSuspects(ctx, tx, []reconcile.Suspect{{Exporter: "stripe", Event: "evt_1", Events: 1}}))
	if open, err := reconcile.CountOpen(ctx, tx, "stripe"); err != nil || open.Suspects != 1 {
		t.Errorf("open: %+v, %v", open, err)
	}
}

func TestErrorReportsOfTheFirstRelease(t *testing.T) {
	provider := sandbox.New(sandbox.Config{
		Meters: []sandbox.Meter{{ID: "mtr_1", EventName: "tokens"}}, Customers: []sandbox.Customer{{ID: "cus_known"}},
		Behaviour: sandbox.Behaviour{UnknownCustomer: sandbox.Async},
	})
	defer provider.Close()
	server := httptest.NewServer(provider.Handler())
	defer server.Close()
	e, err := stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL})
	must(t, err)
	item := machine.Item{
		ID: 1, Token: 1, Attempts: 1, FirstAttempt: true, ClaimedAt: time.Now(), SubjectKind: "usage", Mode: "test", Identity: [32]byte{7},
		Payload: fmt.Appendf(nil, `{"customer": "nobody", "meter": "tokens", "value": 1, "timestamp": %d}`, time.Now().Unix()),
	}
	if o := e.Deliver(t.Context(), []machine.Item{item}); o[0].Kind != exporter.Accepted {
		t.Fatalf("%+v", o)
	}
	provider.Advance(time.Hour)
	must(t, provider.Publish(t.Context()))
	var reports []*stripe.ErrorReport
	read, err := e.ErrorReports(t.Context(), "mtr_1", 5, func(page []*stripe.ErrorReport) (bool, error) {
		reports = append(reports, page...)
		return true, nil
	})
	if err != nil || read != 1 || len(reports) != 1 {
		t.Fatalf("%d pages, %v, %v", read, reports, err)
	}
	if one, err := e.ErrorReport(t.Context(), reports[0].ID); err != nil || one.Errors[0].Named[0] != item.Identity {
		t.Errorf("%+v, %v", one, err)
	}
}
