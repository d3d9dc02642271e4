package helm

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const least = "image: weir:1\n"

// others sets what the documented values don't.
const others = least + `
migrate: {roles: [--producer, app]}
env: [{name: WEIR_LOG_LEVEL, value: debug}]
imagePullSecrets: [{name: pull}]
initContainers: [{name: proxy, image: proxy, restartPolicy: Always}]
serviceAccountName: billing
podAnnotations: {a: b}
nodeSelector: {a: b}
tolerations: [{operator: Exists}]
networkPolicy: {egress: [{ports: [{port: 5432}]}]}
config:
  http: {webhooks: "0.0.0.0:9466"}
  usage:
    meters: {tokens: {lane: eu, max_series: 2000000}}
    tables: {requests: {tenant: account_id, at: created_at, meters: {tokens: {}}}}
    customers_query: TABLE public.payers
    ingest: {listen: ":9467", token_file: /etc/weir/secrets/token}
  lanes:
    eu: {stripe: {key_file: /etc/weir/secrets/stripe-key, webhook_secret_file: /etc/weir/secrets/webhook}}
`

func TestDefaults(t *testing.T) {
	r := install(t, least)
	if *r.deployment.Spec.Replicas != 2 || r.budget.Spec.MaxUnavailable.IntValue() != 1 {
		t.Error("want two relays, of which one stays")
	}
	if r.monitor != nil || r.rules != nil {
		t.Error("the defaults need the Prometheus Operator")
	}
	relay := r.deployment.Spec.Template.Spec.Containers[0]
	for _, port := range []string{relay.StartupProbe.TCPSocket.Port.StrVal, relay.ReadinessProbe.HTTPGet.Port.StrVal, relay.LivenessProbe.HTTPGet.Port.StrVal} {
		if port != relay.Ports[0].Name {
			t.Errorf("a probe asks port %q", port)
		}
	}
	if owner := r.job.Spec.Template.Spec.Containers[0].Env[0].ValueFrom.SecretKeyRef.Name; strings.Contains(r.deployment.String(), owner) {
		t.Errorf("relays see the Secret %s", owner)
	}
	if changed := install(t, least+"config: {home: other}"); maps.Equal(changed.deployment.Spec.Template.Annotations, r.deployment.Spec.Template.Annotations) {
		t.Error("another configuration restarts no relay")
	}
}

// A sidecar may be the way to the database, and new tables need their grants before new relays start.
func TestMigrationOrder(t *testing.T) {
	r := install(t, others)
	for want, job := range map[string]*batch.Job{
		"0: proxy; weir:1 migrate up":                   r.job,
		"1: proxy; weir:1 migrate roles --producer app": r.roles,
	} {
		pod := job.Spec.Template.Spec
		var steps []string
		for _, c := range append(pod.InitContainers, pod.Containers...) {
			steps = append(steps, strings.Join(append([]string{c.Image}, c.Args...), " "))
		}
		if got := job.Annotations["helm.sh/hook-weight"] + ": " + strings.Join(steps, "; "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if install(t, least+"migrate: {enabled: false}").job != nil {
		t.Error("it migrates though that is switched off")
	}
}

// weir migrate up may refuse, as while relays of 0.11.0 run. Helm prints its advice only if it is no init container.
func TestHelmPrintsWhyTheMigrationFails(t *testing.T) {
	job := install(t, least).job
	command := strings.Join(job.Spec.Template.Spec.Containers[0].Args, " ")
	if policy := job.Annotations["helm.sh/hook-output-log-policy"]; policy != "hook-failed" || command != "migrate up" {
		t.Errorf("with the policy %q, Helm prints the log of %q", policy, command)
	}
}

// The step of README.md that stops the relays.
func TestScalesToZero(t *testing.T) {
	if replicas := install(t, least+"replicas: 0").deployment.Spec.Replicas; replicas == nil || *replicas != 0 {
		t.Error("relays keep running")
	}
}

func TestSelectors(t *testing.T) {
	r := install(t, documented(t))
	selects := func(by, those map[string]string) bool { return labels.SelectorFromSet(by).Matches(labels.Set(those)) }
	for name, by := range map[string]map[string]string{
		"deployment": r.deployment.Spec.Selector.MatchLabels, "service": r.service.Spec.Selector,
		"budget": r.budget.Spec.Selector.MatchLabels, "network policy": r.network.Spec.PodSelector.MatchLabels,
	} {
		if !selects(by, r.deployment.Spec.Template.Labels) || selects(by, r.job.Spec.Template.Labels) {
			t.Errorf("the %s must select relays, and no migration: %v", name, by)
		}
	}
	if !selects(r.monitor.Spec.Selector.MatchLabels, r.service.Labels) || r.monitor.Spec.Endpoints[0].Port != "metrics" {
		t.Errorf("the monitor misses the metrics: %+v", r.monitor.Spec)
	}
	if len(r.rules.Spec.Groups) == 0 || !json.Valid([]byte(r.dashboard.Data["weir.json"])) {
		t.Error("the alerts or the dashboard are missing")
	}
}

// Each listener has a port, which is closed unless the values name its peers.
func TestPorts(t *testing.T) {
	for values, want := range map[string]map[int32]bool{
		least:         {9464: true},
		documented(t): {9464: true, 9465: true},
		others:        {9464: true, 9466: false, 9467: false},
	} {
		r, open := install(t, values), map[int32]bool{}
		for _, p := range r.service.Spec.Ports {
			open[p.Port] = false
		}
		for _, rule := range r.network.Spec.Ingress {
			open[rule.Ports[0].Port.IntVal] = true
		}
		if !maps.Equal(open, want) {
			t.Errorf("want %v, got %v of\n%s", want, open, values)
		}
	}
}

func TestMistakes(t *testing.T) {
	for values, want := range map[string]string{
		"{}":                 "image is missing",
		least + "replica: 3": "replica",
		least + "databases: [{label: eu}, {label: eu}]":      "the label eu twice",
		least + "databases: [{label: eu, url: x}]":           "url",
		least + "databases: [{label: eu, group: A_b}]":       "group",
		least + "config: {databases: {eu: {}}}":              "move it to databases",
		least + "config: {http: {listen: '127.0.0.1:9464'}}": "the probes can't reach",
	} {
		if _, err := render(t, values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want %q, got %v", values, want, err)
		}
	}
}

// weir accepts the files and variables that a relay's container gets.
func TestWeirAcceptsTheConfiguration(t *testing.T) {
	for _, values := range []string{least, documented(t), others} {
		r := install(t, values)
		weirIn(t, r, r.deployment.Spec.Template.Spec.Containers[0], "config", "check")
	}
}

func TestMigrationGetsTheTables(t *testing.T) {
	r := install(t, others)
	shown := weirIn(t, r, r.job.Spec.Template.Spec.Containers[0], "migrate", "sql")
	if !strings.Contains(shown, `"tenant": "account_id"`) || !strings.Contains(shown, "TABLE public.payers") {
		t.Errorf("its settings are %s", r.job.Spec.Template.Annotations["weir/config"])
	}
}

// weirIn runs weir with the files and variables of a container, and returns what it prints.
func weirIn(t *testing.T, r release, c core.Container, args ...string) string {
	t.Helper()
	program := os.Getenv("WEIR_TEST_BIN")
	if program == "" {
		t.Skip("needs weir's binary: run make chart")
	}
	token := "0123456789abcdef0123456789abcdef"
	secret := map[string]string{
		"database-url": "postgres://relay@db/app?sslmode=verify-full", "replication-url": "postgres://stream@db/app?sslmode=verify-full",
		"stripe-key": "sk_test_weir", "webhook": "whsec_" + token, "token": token, "console-users": "ada operate " + token,
		"us-replication-url": "postgres://stream@us/app?sslmode=verify-full", "us-console-url": "postgres://operator@us/app?sslmode=verify-full",
	}
	for _, label := range []string{"us", "eu", "eu_trials"} {
		secret[label+"-url"] = "postgres://relay@" + label + "/app?sslmode=verify-full"
	}
	rooted := strings.NewReplacer("/etc/", t.TempDir()+"/etc/").Replace
	for _, mount := range c.VolumeMounts {
		must(t, os.MkdirAll(rooted(mount.MountPath), 0o755))
		for name, text := range map[string]map[string]string{"config": r.config.Data, "secrets": secret, "labels": {"weir.yaml": r.job.Spec.Template.Annotations["weir/config"]}}[mount.Name] {
			must(t, os.WriteFile(filepath.Join(rooted(mount.MountPath), name), []byte(rooted(text)), 0o440))
		}
	}
	command := exec.CommandContext(t.Context(), program, args...)
	for _, v := range c.Env {
		if v.ValueFrom != nil && v.ValueFrom.ResourceFieldRef != nil {
			v.Value = fmt.Sprint(c.Resources.Limits.Memory().Value())
		} else if v.ValueFrom != nil {
			ref := v.ValueFrom.SecretKeyRef
			if v.Value = secret[ref.Key]; v.Value == "" && ref.Optional != nil {
				continue
			}
		}
		command.Env = append(command.Env, v.Name+"="+rooted(v.Value))
	}
	out, err := command.CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s\n%s", err, out, r.config.Data["weir.yaml"])
	}
	return string(out)
}
