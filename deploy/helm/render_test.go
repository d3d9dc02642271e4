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

// release is what the chart makes for a group of relays, and for all. What is switched off is nil.
type release struct {
	front             *core.Service // of the console and webhooks, if there are groups
	deployment        *apps.Deployment
	job, roles        *batch.Job
	config, dashboard *core.ConfigMap
	service           *core.Service
	budget            *policy.PodDisruptionBudget
	network           *networking.NetworkPolicy
	rules             *custom[struct{ Groups []any }]
	monitor           *custom[struct {
		JobLabel  string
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

// install returns the release of values without databases.
func install(t *testing.T, values string) release {
	t.Helper()
	return installGroup(t, values, "")
}

// installGroup lints and renders the chart. A field that Kubernetes doesn't have is an error.
func installGroup(t *testing.T, values, group string) (r release) {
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
		name, is := strings.CutSuffix(path.Base(file), ".yaml")
		if !is || strings.TrimSpace(text) == "" {
			continue
		}
		for document := range strings.SplitSeq(text, "\n---\n") {
			var object struct{ Metadata meta.ObjectMeta }
			must(t, yaml.Unmarshal([]byte(document), &object))
			target := into[name]
			switch of := object.Metadata.Labels["weir/group"]; {
			case object.Metadata.Name == "weir-roles":
				target = &r.roles
			case of == "" && group != "" && name == "service":
				target = &r.front
			case of != "" && of != group:
				continue
			}
			if err := yaml.UnmarshalStrict([]byte(document), target); err != nil {
				t.Fatalf("%s: %v\n%s", file, err, document)
			}
		}
	}
	return r
}

// documented returns the values that docs/operate/deployment.md shows.
func documented(t *testing.T) string { return documentedAs(t, "deployment.md", "values.yaml") }

func documentedAs(t *testing.T, file, name string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/operate/" + file)
	must(t, err)
	_, values, _ := strings.Cut(string(page), "```yaml\n# "+name+"\n")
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
