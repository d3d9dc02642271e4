package helm

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// grouped returns the documented groups, the first one first.
func grouped(t *testing.T) (america, europe release) {
	values := documented(t) + documentedAs(t, "several-servers.md", "more of values.yaml")
	return installGroup(t, values, "america"), installGroup(t, values, "europe")
}

func TestEachGroupHasItsOwnRelays(t *testing.T) {
	america, europe := grouped(t)
	selects := func(by, those map[string]string) bool { return labels.SelectorFromSet(by).Matches(labels.Set(those)) }
	for _, pair := range [][2]release{{america, europe}, {europe, america}} {
		r, ours, theirs := pair[0], pair[0].deployment.Spec.Template.Labels, pair[1].deployment.Spec.Template.Labels
		if name := r.deployment.Name; *r.deployment.Spec.Replicas != 2 || name != "weir-"+ours["weir/group"] || r.service.Name != name || r.budget.Name != name || r.network.Name != name {
			t.Errorf("want two relays, and everything named after their group: got %s", name)
		}
		for name, by := range map[string]map[string]string{
			"deployment": r.deployment.Spec.Selector.MatchLabels, "service": r.service.Spec.Selector,
			"budget": r.budget.Spec.Selector.MatchLabels, "network policy": r.network.Spec.PodSelector.MatchLabels,
		} {
			if !selects(by, ours) || selects(by, theirs) {
				t.Errorf("the %s must select its own group alone: %v", name, by)
			}
		}
		if by := r.monitor.Spec.Selector.MatchLabels; !selects(by, r.service.Labels) || selects(by, r.front.Labels) || r.service.Labels[r.monitor.Spec.JobLabel] != "weir" {
			t.Errorf("want each group scraped once, in one job: %+v", r.monitor.Spec)
		}
	}
	if front := america.front; front.Name != "weir" || front.Spec.Selector["weir/group"] != "america" || len(front.Spec.Ports) != 1 || front.Spec.Ports[0].Name != "console" {
		t.Errorf("want the console at the first group: %v", front)
	}
	if len(america.network.Spec.Ingress) != 2 || len(europe.network.Spec.Ingress) != 1 || len(europe.service.Spec.Ports) != 1 {
		t.Error("only the first group has a console")
	}
	if r := installGroup(t, least+"databases: [{label: eu}]", "main"); r.deployment.Name != "weir-main" || r.front != nil {
		t.Errorf("without groups or a console: got %s and %v", r.deployment.Name, r.front)
	}
}

func TestWeirAcceptsTheGroups(t *testing.T) {
	america, europe := grouped(t)
	shows := func(r release, c core.Container, patterns ...string) {
		t.Helper()
		shown := weirIn(t, r, c, "config", "show")
		for _, pattern := range patterns {
			if !regexp.MustCompile(`(?m)^` + pattern).MatchString(shown) {
				t.Errorf("want %s in\n%s", pattern, shown)
			}
		}
	}
	relay := func(r release) core.Container { return r.deployment.Spec.Template.Spec.Containers[0] }
	for _, r := range []release{america, europe} {
		weirIn(t, r, relay(r), "config", "check")
		if labels := strings.Fields(weirIn(t, r, relay(r), "__complete", "status", "--database", "")); len(labels) < 3 || !slices.Equal(labels[:3], []string{"us", "eu", "eu_trials"}) {
			t.Errorf("the list has lost its order: %v", labels)
		}
	}
	shows(america, relay(america), `relay.group +america`, `http.console.listen +:9465`, `databases.us.console_url +postgres://operator@us`)
	shows(europe, relay(europe), `relay.group +europe`, `http.console.listen .*WEIR_HTTP_CONSOLE_LISTEN`, `databases.eu_trials.poll +true`)
	for _, c := range append(america.job.Spec.Template.Spec.Containers, america.roles.Spec.Template.Spec.Containers...) {
		shows(america, c, `databases.us.url +postgres`, `databases.eu.url +postgres`, `databases.eu_trials.url +postgres`)
	}
}
