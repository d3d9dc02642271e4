package daemon

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A refused key is a problem until the file is corrected, although the lane sends nothing meanwhile.
func TestRefusedKeyFileIsAProblem(t *testing.T) {
	stripe := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	defer stripe.Close()
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer sk_test_weir" {
			stripe.Handler().ServeHTTP(w, r)
			return
		}
		http.Error(w, `{"error": {"type": "invalid_request_error", "message": "expired"}}`, http.StatusUnauthorized)
	}))
	defer provider.Close()
	t.Chdir(t.TempDir())
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("key", "sk_test_weir")
	write("weir.yaml", "lanes: {stripe: {type: stripe, stripe: {key_file: key}}}")
	env := []string{"WEIR_CONFIG=weir.yaml", "WEIR_STRIPE_URL=" + provider.URL}
	settings, err := config.Load(config.Sources{Types: lanes.Types(), Env: env, Secrets: &redact.Secrets{}})
	if err != nil {
		t.Fatal(err)
	}
	accounts := newBillingLanes(settings, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	if err := accounts.open(); err != nil {
		t.Fatal(err)
	}
	accounts.lanes[0].inspect(t.Context(), time.Minute)
	awaitProblems := func(n int) {
		t.Helper()
		pgtest.Eventually(t, time.Minute, func() bool {
			accounts.secrets.check(t.Context())
			return len(accounts.problems()) == n
		})
	}
	write("key", "sk_test_expired")
	awaitProblems(1)
	if p := accounts.problems()[0]; p.Code != "account.secret_file" || p.Lane != "stripe" || !p.Fails() {
		t.Errorf("got %+v", p)
	}
	write("key", "sk_test_weir")
	awaitProblems(0)
}
