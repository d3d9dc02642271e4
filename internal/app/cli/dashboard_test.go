package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// dashboardHasData lets a real Prometheus scrape a relay under traffic. Every query of the dashboard must then give
// numbers, with the labels that its legend names.
func dashboardHasData(t *testing.T, relay string) {
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skip("needs Prometheus: apt-get install prometheus")
	}
	read := func(path string) []byte {
		text, err := os.ReadFile(repository + "/deploy/" + path)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	sh, address := newShell(t), "127.0.0.1:"+freePort(t)
	saved(sh.dir, "alerts.yml", string(read("prometheus/alerts.yml")))
	saved(sh.dir, "prometheus.yml", strings.ReplaceAll(string(read("prometheus/prometheus.yml")), "relay:9464", relay))
	sh.background("prometheus --config.file prometheus.yml --storage.tsdb.path data --web.listen-address " + address)

	type query struct{ Expr, LegendFormat string }
	type panel struct {
		Targets []query
		Panels  []panel // of a folded row
	}
	var dashboard struct {
		Panels     []panel
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	if err := json.Unmarshal(read("grafana/weir.json"), &dashboard); err != nil {
		t.Fatal(err)
	}
	queries := []query{{`ALERTS{alertname="WeirTicket"}`, "{{code}}"}} // the traffic has one such item
	for _, p := range dashboard.Panels {
		queries = append(queries, p.Targets...)
		for _, folded := range p.Panels {
			queries = append(queries, folded.Targets...)
		}
	}
	lacking := strings.NewReplacer("{{database}}", "", "{{namespace}}", "") // this relay has no list, and no Kubernetes
	values := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`)
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			queries = append(queries, query{values.ReplaceAllString(v.Query, "$1"), lacking.Replace(values.ReplaceAllString(v.Query, "{{$2}}"))})
		}
	}
	if len(queries) < 30 {
		t.Fatalf("found %d queries only", len(queries))
	}
	variables := strings.NewReplacer("$job", "weir", "$namespace", ".*", "$database", ".*", "$lane", "stripe", "$__rate_interval", "10m")
	for _, q := range queries {
		pgtest.Eventually(t, composePatience, func() error { return plots(address, variables.Replace(q.Expr), q.LegendFormat) })
	}
}

var legendLabel = regexp.MustCompile(`{{(\w+)}}`)

// plots returns an error unless Prometheus answers a query with series that fit the legend.
func plots(address, query, legend string) error {
	response, err := http.PostForm("http://"+address+"/api/v1/query", url.Values{"query": {query}})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var answer struct {
		Error string
		Data  struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
	}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
		return fmt.Errorf("%s: %s: %w", query, response.Status, err)
	}
	if len(answer.Data.Result) == 0 {
		return fmt.Errorf("%s: no data %s", query, answer.Error)
	}
	for _, series := range answer.Data.Result {
		if series.Value[1] == "NaN" {
			return fmt.Errorf("%s: %v is no number", query, series.Metric)
		}
		for _, label := range legendLabel.FindAllStringSubmatch(legend, -1) {
			if series.Metric[label[1]] == "" {
				return fmt.Errorf("%s: %v lacks %s", query, series.Metric, label[1])
			}
		}
	}
	return nil
}
