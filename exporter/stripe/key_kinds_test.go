package stripe

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// The command stripe sandbox create gives a key of this kind.
func TestKeyOfATemporarySandboxIsForTestMode(t *testing.T) {
	const key = "rkcs_test_weir"
	stripe := sandbox.New(sandbox.Config{Keys: []sandbox.Key{{Secret: key}}, Meters: []sandbox.Meter{{EventName: "tokens"}}})
	server := httptest.NewServer(stripe.Handler())
	defer server.Close()
	e, err := New(Config{Key: key, URL: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	if issues, err := e.account.Check(t.Context()); e.mode != payload.Test || len(issues) > 0 || err != nil {
		t.Errorf("mode %q, issues %v, error %v", e.mode, issues, err)
	}
}

func TestKeyOfAnOrganizationIsRefused(t *testing.T) {
	for _, key := range []Key{"sk_org_a", "sk_org_test_a", "sk_org_live_a"} {
		if _, err := key.Mode(); err == nil || !strings.Contains(err.Error(), "use a key of the account") {
			t.Errorf("%s: got %v", string(key), err)
		}
	}
}

func TestEveryKindOfKeyIsRedacted(t *testing.T) {
	const hidden = "HIDDEN51HIDDEN51"
	for _, kind := range []string{"sk_live_", "rk_test_", "rkcs_test_", "sk_org_"} {
		key := kind + hidden + "wxyz"
		for by, text := range map[string]string{
			"Key":      Key(key).String(),
			"Patterns": redact.Patterns("the key " + key),
			"Detail":   sanitize.Detail("the key " + key),
		} {
			if strings.Contains(text, "HIDDEN") {
				t.Errorf("%s shows %q", by, text)
			}
		}
		shown := exporter.NewSecret(key).String()
		var loaded redact.Secrets
		loaded.Add(key)
		if got, want := loaded.Text(shown), kind+"…wxyz"; got != want {
			t.Errorf("the setting is shown as %q, want %q", got, want)
		}
	}
}
