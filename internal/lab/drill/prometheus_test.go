package drill

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A sixth of a minute would be shorter than a relay's own checks.
const (
	speedUp   = 6
	leastWait = 25 * time.Second
)

var waits = regexp.MustCompile(`(?m)^ +for: \d+[mh]$`)

// shortened returns the rules with shorter waits, also those after a page.
func (d *deployment) shortened(rules string) string {
	rules = strings.ReplaceAll(rules, "[3m]", fmt.Sprintf("[%v]", 3*time.Minute/speedUp))
	return waits.ReplaceAllStringFunc(rules, func(line string) string {
		key, value, _ := strings.Cut(line, ": ")
		wait, err := time.ParseDuration(value)
		d.must(err)
		return fmt.Sprintf("%s: %v", key, max(wait/speedUp, leastWait))
	})
}

func (d *deployment) startPrometheus() {
	rules, err := os.ReadFile(repository + "/deploy/prometheus/alerts.yml")
	d.must(err)
	d.write("alerts.yml", d.shortened(string(rules)))
	d.write("prometheus.yml", fmt.Sprintf(`
global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: [alerts.yml]
scrape_configs: [{job_name: weir, static_configs: [{targets: [%q, %q]}]}]`, d.listen[0], d.listen[1]))
	d.prometheus = d.freeAddress()
	command := exec.CommandContext(d.t.Context(), "prometheus", "--log.level=warn", "--config.file="+d.path("prometheus.yml"),
		"--storage.tsdb.path="+d.path("prometheus"), "--web.listen-address="+d.prometheus)
	command.Stderr = d.t.Output()
	d.must(command.Start())
	d.t.Cleanup(func() { _ = command.Wait() }) // the test's context has killed it
	d.await(endsWithin, func() error { return d.query(`up == 1`, "instance", d.listen[:]...) })
}

func (d *deployment) askPrometheus(path string, data any) error {
	response, err := http.Get("http://" + d.prometheus + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(&struct{ Data any }{data})
}

// query returns an error unless the expression has exactly one series for each of these values of a label.
func (d *deployment) query(expression, label string, want ...string) error {
	var data struct {
		Result []struct{ Metric map[string]string }
	}
	if err := d.askPrometheus("query?query="+url.QueryEscape(expression), &data); err != nil {
		return err
	}
	var got []string
	for _, series := range data.Result {
		got = append(got, series.Metric[label])
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		return fmt.Errorf("%s: got %v, want %v", expression, data.Result, want)
	}
	return nil
}

// awaitAlert waits until an alert fires while no other is even pending. Its summary must name the cause.
func (d *deployment) awaitAlert(name, severity, cause string) {
	d.t.Helper()
	d.await(firesWithin, func() error {
		var data struct {
			Alerts []struct {
				State               string
				Labels, Annotations map[string]string
			}
		}
		d.must(d.askPrometheus("alerts", &data))
		if len(data.Alerts) != 1 || data.Alerts[0].Labels["alertname"] != name || data.Alerts[0].State != "firing" {
			return fmt.Errorf("want only %s, firing; got %v", name, data.Alerts)
		}
		alert := data.Alerts[0]
		d.t.Logf("after %v: %s: %s", time.Since(d.began).Round(time.Second), name, alert.Annotations["summary"])
		if alert.Labels["severity"] != severity || !strings.Contains(alert.Annotations["summary"], cause) {
			d.t.Errorf("want a %s that names %q, got %v", severity, cause, alert)
		}
		return nil
	})
}

// awaitCalm waits until both relays have looked for problems since the fix, and nothing is left that could become an alert.
func (d *deployment) awaitCalm() {
	d.t.Helper()
	fixed := time.Now()
	looked := fmt.Sprint(`weir_job_last_success_timestamp_seconds{name="health"} > `, fixed.Unix())
	d.await(endsWithin, func() error { return d.query(`ALERTS{alertstate="firing"}`, "") })
	d.t.Logf("no alert fires %v after the fix", time.Since(fixed).Round(time.Second))
	d.await(endsWithin-time.Since(fixed), func() error {
		if err := d.query(looked, "instance", d.listen[:]...); err != nil {
			return err
		}
		return d.query(`ALERTS or weir:database:paging or weir:lane:stopped or weir_problems{severity!="note"}`, "")
	})
}

// checkFired checks that exactly these alerts have fired in the current incident.
func (d *deployment) checkFired(alerts ...string) {
	d.t.Helper()
	fired := fmt.Sprintf(`max_over_time(ALERTS{alertstate="firing"}[%dms])`, time.Since(d.began).Milliseconds())
	if err := d.query(`label_replace(`+fired+`, "alertname", "$1", "code", "(.+)[.].*")`, "alertname", alerts...); err != nil {
		d.t.Error(err)
	}
}
