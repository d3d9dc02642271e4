package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// output is a buffer that one goroutine writes and another reads.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

func TestSandbox(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var stdout, stderr output
	code := make(chan int, 1)
	go func() {
		code <- run(ctx, []string{"sandbox", "--json", "--listen", "127.0.0.1:0", "--meter", "m:sum", "--key", "sk_test_abc"},
			strings.NewReader(""), &stdout, &stderr, nil)
	}()
	var address string
	pgtest.Eventually(t, 10*time.Second, func() bool {
		address = regexp.MustCompile(`WEIR_STRIPE_URL=(\S+) WEIR_STRIPE_KEY=sk_test_abc`).FindString(stderr.String())
		return address != ""
	})
	base, _, _ := strings.Cut(strings.TrimPrefix(address, "WEIR_STRIPE_URL="), " ")
	form := url.Values{"event_name": {"m"}, "identifier": {"i1"}, "payload[stripe_customer_id]": {"cus_1"}, "payload[value]": {"3"}}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, base+"/v1/billing/meter_events", strings.NewReader(form.Encode()))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Authorization", "Bearer sk_test_abc")
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Errorf("HTTP %d", answer.StatusCode)
	}
	stop()
	if got := <-code; got != exitOK {
		t.Errorf("exit code %d: %s", got, stderr.String())
	}
	var totals sandbox.Totals
	if err := json.Unmarshal([]byte(stdout.String()), &totals); err != nil || totals.Billed != 1 || totals.BilledAgain != 0 {
		t.Errorf("got %+v, %v", totals, err)
	}
}

// With --limits, a customer's second call is refused for as long as the first one's response takes.
func TestSandboxTakesOneCallForACustomer(t *testing.T) {
	t.Parallel()
	for flags, status := range map[string]int{"--limits": 429, "--limits --concurrency 409": 409} {
		t.Run(flags, func(t *testing.T) {
			var running sync.WaitGroup
			defer running.Wait()
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var stdout, stderr output
			args := strings.Fields("sandbox --listen 127.0.0.1:0 --meter m --response-time 1h " + flags)
			running.Go(func() { run(ctx, args, strings.NewReader(""), &stdout, &stderr, nil) })
			var base string
			pgtest.Eventually(t, 10*time.Second, func() bool {
				base = regexp.MustCompile(`http://[\d.]+:\d+`).FindString(stderr.String())
				return base != ""
			})
			answered := make(chan int, 2)
			for range 2 {
				form := "event_name=m&payload[stripe_customer_id]=cus_1&payload[value]=3"
				request, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/v1/billing/meter_events", strings.NewReader(form))
				must(err)
				request.Header.Set("Authorization", "Bearer sk_live_weir")
				running.Go(func() {
					if answer, err := http.DefaultClient.Do(request); err == nil {
						answer.Body.Close()
						answered <- answer.StatusCode
					}
				})
			}
			pgtest.Eventually(t, 10*time.Second, func() bool { return len(answered) > 0 })
			if got := <-answered; got != status {
				t.Errorf("HTTP %d, want %d", got, status)
			}
		})
	}
}

func TestSandboxRefusals(t *testing.T) {
	t.Parallel()
	c := newCLI(t)
	c.run("sandbox", "--key", "pk_x").wants(exitUsage, "sk_test_")
	c.run("sandbox", "--fault", "{").wants(exitUsage, "--fault {")
	c.run("sandbox", "--fault", `{"actoin":{}}`).wants(exitUsage, "actoin")
	c.run("sandbox", "--fault", `{"action":{"kind":"explode"}}`).wants(exitUsage, "explode")
	c.run("sandbox", "--faults", "gone.json").wants(exitUsage, "gone.json")
	c.run("sandbox", "--concurrency", "500").wants(exitUsage, "concurrency")
	c.run("sandbox", "--response-time", "-1s").wants(exitUsage, "response time")
	c.run("sandbox", "--meter", "m:avg").wants(exitUsage, "formula")
	c.run("sandbox", "--listen", "127.0.0.1:-1").wants(exitFailed, "--listen")
}
