package helm

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"sigs.k8s.io/yaml"
)

// watchedReleases is a test for promtool. Production's relays disappear, one release has never had any, staging has a
// problem, and the others do well. The series have the labels that the Prometheus Operator gives them.
const watchedReleases = `
rule_files: ["*.rules"]
tests:
  - interval: 1m
    input_series:
      - {series: 'weir_streaming{job="weir",namespace="production"}', values: 1x4 stale}
      - {series: 'weir_streaming{job="eu-weir",namespace="production"}', values: 1x20}
      - {series: 'weir_streaming{job="shards",namespace="production"}', values: 1x20}
      - {series: 'weir_streaming{job="weir",namespace="staging"}', values: 1x20}
      - {series: 'weir_problems{job="weir",namespace="staging",code="halted.lane",severity="page"}', values: 1x20}
      - {series: 'weir_streaming{job="pods",namespace="own-scrape"}', values: 1x20}
    promql_expr_test:
      - expr: count by (alertname, job, namespace) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="WeirDown",job="weir",namespace="production"}', value: 1}
          - {labels: '{alertname="WeirDown",job="new-weir",namespace="production"}', value: 1}
          - {labels: '{alertname="WeirPage",job="weir",namespace="staging"}', value: 1}
`

// One Prometheus loads the rules of several releases.
func TestRulesSelectTheirRelease(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("needs promtool: run make chart")
	}
	const watched = least + "prometheusRule: {enabled: true}\n"
	const monitored = watched + "serviceMonitor: {enabled: true}\n"
	folder := t.TempDir()
	for _, r := range []struct{ namespace, name, values string }{
		{"production", "weir", monitored},
		{"production", "eu", monitored},
		{"production", "new", monitored},
		{"production", "shards", monitored + "databases: [{label: eu}]"},
		{"staging", "weir", monitored},
		{"own-scrape", "weir", watched},
	} {
		rules := rulesOf(t, common.ReleaseOptions{Name: r.name, Namespace: r.namespace}, r.values)
		must(t, os.WriteFile(filepath.Join(folder, r.namespace+"-"+r.name+".rules"), rules, 0o600))
	}
	test := filepath.Join(folder, "test.yml")
	must(t, os.WriteFile(test, []byte(watchedReleases), 0o600))
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", test).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// rulesOf returns the file of rules that the Prometheus Operator writes for a release.
func rulesOf(t *testing.T, release common.ReleaseOptions, values string) []byte {
	t.Helper()
	chart, err := loader.Load("weir")
	must(t, err)
	all, err := util.ToRenderValues(chart, parse(t, values), release, nil)
	must(t, err)
	files, err := engine.Render(chart, all)
	must(t, err)
	var rule custom[any]
	must(t, yaml.UnmarshalStrict([]byte(files["weir/templates/prometheusrule.yaml"]), &rule))
	rules, err := yaml.Marshal(rule.Spec)
	must(t, err)
	return rules
}
