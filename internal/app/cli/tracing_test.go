package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// neverWaits lifts the rate, so that an item right after another one is a single call too.
const neverWaits = "WEIR_STRIPE_RATE=-1"

// collector runs the OTLP receiver of the OpenTelemetry Collector, and returns its address and what it prints.
func collector(t *testing.T) (address string, said *output) {
	t.Helper()
	program := filepath.Join(t.TempDir(), "collector")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", repository+"/internal/lab/thirdparty/collector", "-buildvcs=false", "-o", program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the collector: %v\n%s", err, out)
	}
	address, said = "127.0.0.1:"+freePort(t), &output{}
	c := exec.CommandContext(t.Context(), program, address)
	c.Stdout, c.Stderr = said, t.Output()
	if _, err := c.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Wait() })
	pgtest.Eventually(t, time.Minute, func() bool { return strings.HasPrefix(said.String(), "ready\n") })
	return address, said
}

// The page's item, with the page's settings: Stripe gets the producer's trace context, and the collector the page's spans.
//
// It doesn't run in parallel: the compiler would take the processors from tests that wait for a relay.
func TestTracingPage(t *testing.T) {
	pgtest.Long(t)
	const trace, producer = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	page, text := repository+"/docs/operate/tracing.md", map[string]string{}
	for _, b := range blocks(t, page, "") {
		text[b.language] = dated(b.text)
	}
	address, said := collector(t)
	c, db := onDatabase(t)
	s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	var headers output
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(&headers, r.Header.Get("Traceparent"))
		s.Handler().ServeHTTP(w, r)
	}))
	defer front.Close()
	c.env = override(c.env, []string{"WEIR_STRIPE_URL=" + front.URL, neverWaits, "WEIR_TRACING_HEADERS=Authorization: Bearer of-the-collector"})
	configure(t, c, strings.Replace(text["yaml"], "localhost:4318", address, 1))
	db.Exec(t, strings.NewReplacer("request:17", "request:16", "cus_1", "cus_2", trace, "invalid").Replace(text["sql"]))
	db.Exec(t, text["sql"])

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan *result, 1)
	go func() { done <- c.runContext(ctx, "run") }()
	pgtest.Eventually(t, time.Minute, func() bool { return strings.Count(said.String(), "}\n") >= 4 && s.Totals().Billed == 2 })
	stop()
	(<-done).wants(exitOK)

	if got := headers.String(); got != "00-"+trace+"-"+producer+"-01" {
		t.Errorf("Stripe got the trace contexts %q", got)
	}
	type span struct {
		Name, Trace, ID, Parent string
		Attributes, Resource    map[string]any
		Authorization           []string
	}
	spans := map[string]span{}
	for line := range strings.Lines(strings.TrimPrefix(said.String(), "ready\n")) {
		var s span
		err := json.Unmarshal([]byte(line), &s)
		if err != nil || s.Trace != trace || s.Resource["service.name"] != "weir" || !slices.Equal(s.Authorization, []string{"Bearer of-the-collector"}) {
			t.Errorf("%v: %s", err, line)
		}
		spans[s.Name] = s
	}
	deliver := spans["deliver stripe"]
	for name, parent := range map[string]string{"deliver stripe": producer, "claim": deliver.ID, "call": deliver.ID, "settle": deliver.ID} {
		if spans[name].Parent != parent || !strings.Contains(text[""], "─ "+name) {
			t.Errorf("want span %s on the page, and below %s, got %+v", name, parent, spans[name])
		}
	}
	var identifier string
	must(db.Pool().QueryRow(t.Context(), `SELECT identifier FROM weir.items WHERE id = 2`).Scan(&identifier))
	want := map[string]any{
		"messaging.system": "weir", "messaging.destination.name": "stripe", "messaging.message.id": identifier,
		"weir.item.id": 2.0, "weir.attempt": 1.0, "weir.outcome": "accepted", "weir.state": "accepted",
	}
	if !maps.Equal(deliver.Attributes, want) {
		t.Errorf("want %v, got %v", want, deliver.Attributes)
	}
	whole, err := os.ReadFile(page)
	must(err)
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)`").FindAllStringSubmatch(string(whole), -1) {
		delete(want, row[1])
	}
	if len(want) > 0 {
		t.Errorf("the page lacks %v", want)
	}
}

// The collector takes connections and never responds, and OpenTelemetry has complaints of its own. All items are sent,
// and standard error has nothing but weir's log.
func TestTracingWithADeadCollector(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer dead.Close()
	c, db := onDatabase(t)
	configure(t, c, "lanes: {stripe: {type: null}}\nlog: {format: json, level: debug}\ntracing: {url: 'http://"+dead.Addr().String()+"/v1/traces'}\n")
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) SELECT 't', g::text, 'test', '1', '{}' FROM generate_series(1, 2000) g`)
	said := newShell(t, append(c.env, "OTEL_TRACES_SAMPLER=unknown")...).paste("weir run --once")
	for _, want := range []string{`"accepted":2000`, "spans dropped", "OpenTelemetry reports an error", "TracerProvider created"} {
		if !strings.Contains(said, want) {
			t.Errorf("want %s in\n%s", want, said)
		}
	}
	for line := range strings.Lines(said) {
		if !json.Valid([]byte(line)) {
			t.Errorf("not from weir's logger: %s", line)
		}
	}
}

func TestTracingSettings(t *testing.T) {
	t.Parallel()
	for variables, want := range map[string]string{
		"URL=localhost:4318":                         "tracing.url",
		"URL=http://localhost:4318":                  "and a path",
		"URL=https://me:private@localhost/v1/traces": "no password",
		"SAMPLE=10":                     "from 0 to 1",
		"HEADERS=Authorization=private": "line 1 is not a header",
	} {
		r := newCLI(t, "WEIR_TRACING_"+variables).run("config", "check").wants(exitUsage, want)
		if strings.Contains(r.stdout+r.stderr, "private") {
			t.Errorf("a secret is shown: %s%s", r.stdout, r.stderr)
		}
	}
}
