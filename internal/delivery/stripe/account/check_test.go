package account

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// newAccount returns the account acct_1 in test mode. serve is its Stripe.
func newAccount(t *testing.T, serve http.HandlerFunc) *Account {
	t.Helper()
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	return accountAt(api.Config{URL: server.URL, Timeout: 30 * time.Second})
}

func accountAt(c api.Config) *Account {
	c.Key = "sk_test_weir"
	return New(api.New(c), Config{
		Mode: payload.Test, Account: "acct_1", Stream: func(context.Context) string { return "" }, Now: time.Now,
	})
}

func responds(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body) //nolint:errcheck // the client sees it
	}
}

func TestCheckAccountAndMode(t *testing.T) {
	tests := []struct {
		name string
		own  string // "": the key may not read it
		live bool
		code string
	}{
		{"ours", "acct_1", false, ""},
		{"another's", "acct_2", false, "account_mismatch"},
		{"unknown", "", false, "account_unknown"},
		{"live meters for a test key", "acct_1", true, "livemode_mismatch"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.HandleFunc("/v1/account", responds(200, `{"id":"`+tt.own+`","object":"account"}`))
			if tt.own == "" {
				mux = http.NewServeMux()
				mux.HandleFunc("/v1/account", responds(403, `{"error":{"message":"The provided key does not have the required permissions","type":"invalid_request_error"}}`))
			}
			mux.HandleFunc("/", responds(200, fmt.Sprintf(`{"object":"list","has_more":false,"data":[
				{"id":"mtr_1","object":"billing.meter","event_name":"tokens","status":"active","livemode":%t}]}`, tt.live)))
			issues, err := newAccount(t, mux.ServeHTTP).Check(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if tt.code == "" && len(issues) > 0 || tt.code != "" && (len(issues) != 1 || issues[0].Code != tt.code || (issues[0].Severity == Error) != (tt.own != "")) {
				t.Errorf("issues %v, want %q", issues, tt.code)
			}
		})
	}
}

// A restricted key may be able to read meters and not to send events. Only trying it tells.
func TestCheckTriesToSend(t *testing.T) {
	for name, tt := range map[string]struct {
		sends http.HandlerFunc
		code  string
	}{
		"allowed":     {responds(400, `{"error":{"message":"No active meter found for event name","type":"invalid_request_error"}}`), ""},
		"not allowed": {responds(403, `{"error":{"message":"The provided key does not have the required permissions","type":"invalid_request_error"}}`), "credentials_refused"},
	} {
		mux := http.NewServeMux()
		mux.HandleFunc("GET /v1/account", responds(200, `{"id":"acct_1","object":"account"}`))
		mux.HandleFunc("GET /v1/billing/meters", responds(200, `{"object":"list","has_more":false,"data":[
			{"id":"mtr_1","object":"billing.meter","event_name":"tokens","status":"active"}]}`))
		mux.HandleFunc("POST /v1/billing/meter_events", tt.sends)
		issues, err := newAccount(t, mux.ServeHTTP).Check(t.Context())
		if err != nil || len(issues) > 1 || (len(issues) == 1) != (tt.code != "") || len(issues) == 1 && issues[0].Code != tt.code {
			t.Errorf("%s: issues %v, error %v, want %q", name, issues, err, tt.code)
		}
	}
}

func TestCheckCannotAsk(t *testing.T) {
	for name, serve := range map[string]http.HandlerFunc{
		"500":  responds(500, `{"error":{"message":"An unknown error occurred","type":"invalid_request_error"}}`),
		"html": responds(200, "<html><head><title>502 Bad Gateway</title></head></html>"),
		"cut":  func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		issues, err := newAccount(t, serve).Check(t.Context())
		if err == nil || issues != nil || !strings.Contains(err.Error(), "read meters") || strings.Contains(err.Error(), "sk_test_weir") {
			t.Errorf("%s: issues %v, error %v: want an error that names the step", name, issues, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := newAccount(t, responds(200, "")).Check(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want the context's", err)
	}
}
