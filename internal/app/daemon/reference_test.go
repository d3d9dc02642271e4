package daemon

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/relay"
)

//go:generate go test -run TestMetricsReference -update .

var update = flag.Bool("update", false, "write the table of docs/reference/metrics.md")

// docs/reference/metrics.md lists exactly the metrics that a relay registers.
func TestMetricsReference(t *testing.T) {
	const docs, mark = "../../../docs/reference/metrics.md", "<!-- go generate ./internal/app/daemon writes the rest -->\n"
	text, err := os.ReadFile(docs)
	if err != nil {
		t.Fatal(err)
	}
	before, got, found := strings.Cut(string(text), mark)
	if !found {
		t.Fatalf("%s lacks the line %q", docs, mark)
	}
	want := metricsPage(t, registered(t))
	if *update {
		got, err = want, os.WriteFile(docs, []byte(before+mark+want), 0o644)
	}
	if err != nil || got != want {
		t.Errorf("%s doesn't list the registered metrics: run go generate ./internal/app/daemon (%v)", docs, err)
	}
}

// registered runs a relay that has every part with metrics until it delivers, and returns its registry.
func registered(t *testing.T) *prometheus.Registry {
	db := pgtest.Migrated(t)
	provider := httptest.NewServer(sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}}).Handler())
	defer provider.Close()
	file := t.TempDir() + "/weir.yaml"
	if err := os.WriteFile(file, []byte("usage: {meters: {tokens: {}}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	settings, err := config.Load(config.Sources{Types: lanes.Types(), Secrets: &redact.Secrets{}, Env: []string{
		"WEIR_CONFIG=" + file, "WEIR_DATABASE_URL=" + db.URL(), "WEIR_REPLICATION_ENABLED=false",
		"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL=" + provider.URL, "WEIR_HTTP_LISTEN=off",
		"WEIR_USAGE_INGEST_LISTEN=127.0.0.1:0", "WEIR_USAGE_INGEST_TOKEN=" + strings.Repeat("0123456789abcdef", 2),
	}})
	if err != nil {
		t.Fatal(err)
	}
	pool, err := relay.NewPool(t.Context(), db.URL(), len(settings.Lanes)+lanes.Connections(settings), settings.Database.PoolSize)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && a.Value.String() == "delivering" {
			stop()
		}
		return a
	}}))
	registry := prometheus.NewRegistry()
	unguarded := func(h http.Handler) http.Handler { return h }
	if err := Run(ctx, Config{Settings: settings, All: shards.Set{{Settings: settings, Pool: pool}}, Logger: log, Guard: unguarded, registry: registry}); err != nil {
		t.Fatal(err)
	}
	return registry
}

var (
	// described reads the text of a prometheus.Desc, which has no accessors.
	described = regexp.MustCompile(`^Desc\{fqName: "(\w+)", help: (".*"), unit: "\w*", constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)
	// constant finds the names among a Desc's constant labels.
	constant = regexp.MustCompile(`(\w+)="[^"]*"`)
)

func metricsPage(t *testing.T, registry *prometheus.Registry) string {
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	types := map[string]string{}
	for _, f := range families {
		types[f.GetName()] = strings.ToLower(f.GetType().String())
	}
	descs := make(chan *prometheus.Desc, 1000)
	registry.Describe(descs)
	close(descs)
	rows := map[string][]string{} // by topic
	for d := range descs {
		m := described.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("can't read %s", d)
		}
		name, labels := m[1], strings.FieldsFunc(constant.ReplaceAllString(m[3], "$1")+","+m[4], func(r rune) bool { return r == ',' })
		if !strings.HasPrefix(name, "weir_") {
			continue
		}
		help, err := strconv.Unquote(m[2])
		if err != nil {
			t.Fatal(err)
		}
		// A Desc has no type, so a metric without series has the one that its name implies. Histograms always have series.
		kind := "gauge"
		if strings.HasSuffix(name, "_total") {
			kind = "counter"
		}
		if types[name] == "histogram" {
			kind = "histogram"
		} else if types[name] != "" && types[name] != kind {
			t.Errorf("%s is a %s: exactly the names of counters end in _total", name, types[name])
		}
		topic := topicOf(name)
		if topic == "" {
			t.Errorf("%s has no topic: add it to metricTopics", name)
		}
		if len(labels) > 0 {
			name += "{" + strings.Join(labels, ",") + "}"
		}
		help = strings.NewReplacer(", by exporter.", ".", ", by exporter;", ";", " By exporter.", "", "by exporter and by ", "by ", "by exporter and ", "by ").Replace(help)
		rows[topic] = append(rows[topic], fmt.Sprintf("| `%s` | %s | %s |\n", name, kind, help))
	}
	var page strings.Builder
	for _, topic := range metricTopics {
		slices.Sort(rows[topic.title])
		fmt.Fprintf(&page, "\n## %s\n\n| metric | type | meaning |\n| --- | --- | --- |\n", topic.title)
		page.WriteString(strings.Join(slices.Compact(rows[topic.title]), ""))
	}
	return page.String()
}

// metricTopics are the sections of the page. A metric belongs to the first that has a prefix of its name, after weir_.
var metricTopics = []struct{ title, prefixes string }{
	{title: "Lag and states", prefixes: "items oldest_open replication_lag usage_lag commit_to_send"},
	{title: "What waits for you", prefixes: "attention problems unbilled incomplete unserved"},
	{title: "Sending", prefixes: "deliver outcome settled lane isolated rate_limit sent_elsewhere stripe"},
	{title: "Finding and claiming items", prefixes: "wakes sweeps claim takeovers stale"},
	{title: "Raw usage and billing periods", prefixes: "usage"},
	{title: "Usage over HTTP", prefixes: "ingest"},
	{title: "Table subscriptions", prefixes: "subscription"},
	{title: "Invoices and the provider's sums", prefixes: "invoice reconcile"},
	{title: "The slot and the stream", prefixes: "slot forgotten_slot replication streaming checkpoint state_count"},
	{title: "The relay and its database", prefixes: "build database job trouble sending_disabled"},
	{title: "Retention", prefixes: "retention"},
}

func topicOf(metric string) string {
	for _, topic := range metricTopics {
		for prefix := range strings.FieldsSeq(topic.prefixes) {
			if strings.HasPrefix(metric, "weir_"+prefix) {
				return topic.title
			}
		}
	}
	return ""
}
