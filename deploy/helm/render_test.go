// Package helm tests the chart with Helm's own code. That is large, so this is a module of its own: make chart runs it.
package helm

import (
	"os"
	"path"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// release is what the chart makes. What is switched off is nil.
type release struct {
	deployment        *apps.Deployment
	job               *batch.Job
	config, dashboard *core.ConfigMap
	service           *core.Service
	budget            *policy.PodDisruptionBudget
	network           *networking.NetworkPolicy
	rules             *custom[struct{ Groups []any }]
	monitor           *custom[struct {
		Selector  meta.LabelSelector
		Endpoints []struct{ Port, Interval string }
	}]
}

type custom[Spec any] struct {
	meta.TypeMeta
	Metadata meta.ObjectMeta
	Spec     Spec
}

func render(t *testing.T, values string) (map[string]string, error) {
	t.Helper()
	chart, err := loader.Load("weir")
	must(t, err)
	all, err := util.ToRenderValues(chart, parse(t, values), common.ReleaseOptions{Name: "weir", Namespace: "billing", IsInstall: true}, nil)
	if err != nil {
		return nil, err
	}
	return engine.Render(chart, all)
}

// install lints and renders the chart. A field that Kubernetes doesn't have is an error.
func install(t *testing.T, values string) (r release) {
	t.Helper()
	for _, m := range lint.RunAll("weir", parse(t, values), "billing").Messages {
		if m.Severity > support.InfoSev {
			t.Errorf("lint: %v", m)
		}
	}
	files, err := render(t, values)
	must(t, err)
	into := map[string]any{
		"deployment": &r.deployment, "migrate": &r.job, "configmap": &r.config, "dashboard": &r.dashboard, "service": &r.service,
		"poddisruptionbudget": &r.budget, "networkpolicy": &r.network, "prometheusrule": &r.rules, "servicemonitor": &r.monitor,
	}
	for file, text := range files {
		if name, is := strings.CutSuffix(path.Base(file), ".yaml"); is && strings.TrimSpace(text) != "" {
			if err := yaml.UnmarshalStrict([]byte(text), into[name]); err != nil {
				t.Fatalf("%s: %v\n%s", file, err, text)
			}
		}
	}
	return r
}

// documented returns the values that docs/deployment.md shows.
func documented(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/deployment.md")
	must(t, err)
	_, values, _ := strings.Cut(string(page), "```yaml\n# values.yaml\n")
	values, _, _ = strings.Cut(values, "```")
	return values
}

func parse(t *testing.T, text string) map[string]any {
	t.Helper()
	values, err := common.ReadValues([]byte(text))
	must(t, err)
	return values
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
