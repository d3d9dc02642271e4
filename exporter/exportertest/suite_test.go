package exportertest_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
	"github.com/weir-relay/weir/exporter/webhook"
	"github.com/weir-relay/weir/machine"
)

// faults break an exporter that is right otherwise. Each has a test of the suite that must find it.
var faults = map[string]struct {
	found string
	after func(ctx context.Context, e exporter.Exporter, items []machine.Item, got []exporter.Outcome) []exporter.Outcome
}{
	"accepts without a response": {"a_lost_response", func(_ context.Context, _ exporter.Exporter, _ []machine.Item, got []exporter.Outcome) []exporter.Outcome {
		return []exporter.Outcome{{Kind: exporter.Accepted}}
	}},
	"says that nothing was sent": {"a_lost_response", func(_ context.Context, _ exporter.Exporter, _ []machine.Item, got []exporter.Outcome) []exporter.Outcome {
		if got[0].Kind == exporter.Retry {
			got[0].Cost = machine.Unsent
		}
		return got
	}},
	"repeats by itself": {"a_lost_response", func(ctx context.Context, e exporter.Exporter, items []machine.Item, got []exporter.Outcome) []exporter.Outcome {
		if got[0].Kind == exporter.Retry {
			return e.Deliver(ctx, items)
		}
		return got
	}},
	"loses an outcome": {"each_item_has_one_outcome", func(context.Context, exporter.Exporter, []machine.Item, []exporter.Outcome) []exporter.Outcome {
		return nil
	}},
	"retries what is refused": {"a_bad_item_harms_no_other", func(_ context.Context, _ exporter.Exporter, _ []machine.Item, got []exporter.Outcome) []exporter.Outcome {
		if got[0].Kind == exporter.Rejected {
			got[0].Kind = exporter.Retry
		}
		return got
	}},
}

const variable = "WEIR_TEST_FAULT"

// faulty is an exporter with a fault.
type faulty struct {
	exporter.Exporter
	fault string
}

func (f faulty) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	return faults[f.fault].after(ctx, f.Exporter, items, f.Exporter.Deliver(ctx, items))
}

func TestFaulty(t *testing.T) {
	fault := os.Getenv(variable)
	if fault == "" {
		t.Skip("TestSuiteFindsFaults runs it")
	}
	var mu sync.Mutex
	arrived := map[string]int{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength == 2 { // {}
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		arrived[r.Header.Get("Webhook-Id")]++
	}))
	defer server.Close()
	exportertest.Run(t, func(*testing.T) exportertest.Destination {
		return exportertest.Destination{
			Address: server.Listener.Addr().String(),
			New: func(t *testing.T, address string) exporter.Exporter {
				s := webhook.Defaults()
				s.URL, s.Networks = "http://"+address, []string{"127.0.0.0/8"}
				e, err := webhook.New(*s)
				if err != nil {
					t.Fatal(err)
				}
				return faulty{e, fault}
			},
			Arrived: func(identifier string) int {
				mu.Lock()
				defer mu.Unlock()
				return arrived[identifier]
			},
			Refused: "{}",
		}
	})
}

// An exporter that breaks the contract doesn't pass.
func TestSuiteFindsFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFaulty$/^"+fault.found+"$")
			c.Env = append(os.Environ(), variable+"="+name)
			if out, err := c.CombinedOutput(); err == nil || !strings.Contains(string(out), "--- FAIL: TestFaulty/"+fault.found) {
				t.Errorf("it passes %s: %v\n%s", fault.found, err, out)
			}
		})
	}
}
