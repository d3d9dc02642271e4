package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// What a look finds is said once, and counted each time; a mode mismatch is counted.
func TestStripeLaneReports(t *testing.T) {
	live := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Request-Id", "req_1")
		fmt.Fprintf(w, `{"object": "billing.meter_event", "identifier": %q, "livemode": true}`, r.FormValue("identifier"))
	}))
	defer live.Close()
	t.Chdir(t.TempDir())
	loaded, err := config.Load(config.Sources{Types: lanes.Types(), Env: []string{"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL=" + live.URL}, Secrets: &redact.Secrets{}})
	if err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	registry := prometheus.NewRegistry()
	billed := newBillingLanes(loaded, slog.New(slog.NewTextHandler(&said, nil)), registry)
	if err := billed.open(); err != nil {
		t.Fatal(err)
	}
	found := []problem.Case{accounts.Issue("no_meters", true, "", "there are none", "create one")}
	billed.lanes[0].report(found, nil)
	billed.lanes[0].report(found, nil)
	if n := strings.Count(said.String(), "there are none"); n != 1 {
		t.Errorf("said %d times:\n%s", n, &said)
	}
	if got := billed.problems(); len(got) != 1 || got[0].Code != found[0].Code || got[0].Lane != "stripe" ||
		!strings.Contains(got[0].Text, found[0].Text) {
		t.Errorf("want the issue in the relay's report, got %+v", got)
	}
	const want = `
# HELP weir_stripe_account_issues Issues that the latest check of key, account and meters found, by exporter and severity: error, warning. weir doctor names them.
# TYPE weir_stripe_account_issues gauge
weir_stripe_account_issues{exporter="stripe",severity="error"} 1
weir_stripe_account_issues{exporter="stripe",severity="warning"} 0
# HELP weir_stripe_mode_mismatches_total Responses whose mode, live or test, isn't the key's, by exporter. The first one stops its lane.
# TYPE weir_stripe_mode_mismatches_total counter
weir_stripe_mode_mismatches_total{exporter="stripe"} 0
`
	if err := testutil.GatherAndCompare(registry, strings.NewReader(want)); err != nil {
		t.Error(err)
	}
	billed.lanes[0].report(nil, errors.New("no route"))
	if n := testutil.CollectAndCount(billed.findings); n != 0 {
		t.Errorf("%d gauges keep their value while Stripe can't be asked", n)
	}
	item := machine.Item{SubjectKind: "usage", Mode: "test", ClaimedAt: time.Now(),
		Payload: fmt.Appendf(nil, `{"customer": "cus_1", "meter": "m", "value": 1, "timestamp": %d}`, time.Now().Unix())}
	outcomes := billed.lanes[0].Exporter.Deliver(t.Context(), []machine.Item{item})
	if n := testutil.ToFloat64(billed.mismatches); n != 1 {
		t.Errorf("want 1 mismatch, got %v after %+v", n, outcomes)
	}
}
