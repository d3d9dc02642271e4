package contract

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/loopback"
)

var atStripe = flag.Bool("stripe", false, "run TestStripe against Stripe, with the test key in WEIR_CONTRACT_KEY")

func TestMain(m *testing.M) {
	if flag.Parse(); !*atStripe {
		loopback.Only()
	}
	m.Run()
}

var testKey = regexp.MustCompile(`^[sr]k_test_\w+$`)

func TestStripe(t *testing.T) {
	if !*atStripe {
		t.Skip("runs only with -stripe: see the package's comment")
	}
	key := os.Getenv("WEIR_CONTRACT_KEY")
	if !testKey.MatchString(key) {
		t.Fatal("WEIR_CONTRACT_KEY must be a test key, which begins with sk_test_ or rk_test_")
	}
	for _, p := range probes {
		t.Run(p.name, func(t *testing.T) {
			switch got := p.play(newStory(t, sdk.APIURL, key)); {
			case got == p.usual:
				t.Log("Stripe does what the sandbox does by default")
			case got == p.other && p.switches != "":
				t.Log("Stripe does what the sandbox does with", p.switches)
			default:
				t.Errorf("Stripe shows %q, and the sandbox %q", got, p.usual)
			}
		})
	}
}

func TestOnlyTestKeysAreTaken(t *testing.T) {
	for key, want := range map[string]bool{
		"sk_test_weir": true, "rk_test_weir": true,
		"": false, "sk_live_weir": false, "rk_live_sk_test_weir": false, "sk_test_a\nsk_live_weir": false,
	} {
		if testKey.MatchString(key) != want {
			t.Errorf("%q: want %t", key, want)
		}
	}
}

// Each probe tells the sandbox's readings apart.
func TestSandbox(t *testing.T) {
	for _, p := range probes {
		t.Run(p.name, func(t *testing.T) {
			for switches, want := range map[string]string{"{}": p.usual, p.switches: p.other} {
				if switches == "" {
					continue
				}
				if got := p.play(newStory(t, serve(t, switches), "sk_test_weir")); got != want {
					t.Errorf("with %s: got %q, want %q", switches, got, want)
				}
			}
		})
	}
}

func TestEveryReadingHasAProbe(t *testing.T) {
	covered := `"old_events" "permission_code"` // they depend on the account's API version, and need a second key
	for _, p := range probes {
		covered += p.switches
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[sandbox.Readings]()) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); !strings.Contains(covered, strconv.Quote(name)) {
			t.Errorf("no probe has the switch %s", name)
		}
	}
}

// serve starts a sandbox whose clock is the story's test clock, and returns its URL.
func serve(t *testing.T, switches string) string {
	var frozen atomic.Int64
	cfg := sandbox.Config{Clock: func() time.Time { return time.Unix(frozen.Load(), 0) }}
	for _, into := range []any{&cfg.Behaviour, &cfg.Invoicing.Readings} {
		if err := json.Unmarshal([]byte(switches), into); err != nil {
			t.Fatal(err)
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/", sandbox.New(cfg).Handler())
	mux.HandleFunc("/v1/test_helpers/", func(w http.ResponseWriter, r *http.Request) {
		if at, err := strconv.ParseInt(r.FormValue("frozen_time"), 10, 64); err == nil {
			frozen.Store(at)
		}
		fmt.Fprint(w, `{"id": "clock_1", "status": "ready"}`)
	})
	for pattern, id := range map[string]string{"POST /v1/customers": "cus_1", "POST /v1/payment_methods/": "pm_1"} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"id": %q}`, id) })
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}
