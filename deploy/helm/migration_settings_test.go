package helm

import (
	"maps"
	"strings"
	"testing"
)

// withOutboxTable completes its settings by variables, of which two are the relays' connections.
const withOutboxTable = least + `
env:
  - {name: WEIR_LANES_HOOKS_URL, value: "https://hooks.example.com/weir"}
  - {name: WEIR_USAGE_INGEST_TOKEN, valueFrom: {secretKeyRef: {name: ingest, key: token}}}
  - {name: WEIR_DATABASE_REPLICATION_URL, value: "postgres://stream@db/app"}
  - {name: PGUSER, value: weir_relay}
config:
  lanes:
    stripe: {stripe: {key_file: /etc/weir/secrets/only-for-relays}}
    hooks: {type: webhook}
  usage:
    ingest: {listen: ":9467"}
  subscriptions:
    outbox:
      table: public.outbox
      order_by: id
      order_key: tenant
      after_move: delete
      items:
        hooks: {}
        output_tokens: {lane: stripe, mode: live, payload: usage}
`

// A setting that only the relays got would never be applied.
func TestMigrationHasTheRelaysSettings(t *testing.T) {
	for _, values := range []string{least, documented(t), others, withOutboxTable} {
		r := install(t, values)
		job := r.job.Spec.Template.Annotations["weir/config"]
		if relays := r.config.Data["weir.yaml"]; strings.TrimSpace(job) != strings.TrimSpace(relays) {
			t.Errorf("the migration has\n%s\nand the relays have\n%s", job, relays)
		}
	}
}

func TestMigrationAppliesTheOutboxTables(t *testing.T) {
	for values, want := range map[string]string{
		withOutboxTable:                       `"name": "output_tokens"`,
		least + "config: {subscriptions: {}}": "configure_outbox_tables($json${}",
	} {
		r := install(t, values)
		if shown := weirIn(t, r, r.job.Spec.Template.Spec.Containers[0], "migrate", "sql"); !strings.Contains(shown, want) {
			t.Errorf("want %s from the settings\n%s", want, r.job.Spec.Template.Annotations["weir/config"])
		}
	}
}

// The migration connects as the owner, and starts before the Secrets that come with the release.
func TestMigrationVariables(t *testing.T) {
	r := install(t, withOutboxTable)
	optional := map[string]bool{}
	for _, v := range r.job.Spec.Template.Spec.Containers[0].Env {
		optional[v.Name] = v.ValueFrom != nil && v.ValueFrom.SecretKeyRef.Optional != nil
	}
	want := map[string]bool{"WEIR_DATABASE_URL": false, "WEIR_CONFIG": false, "WEIR_LANES_HOOKS_URL": false, "WEIR_USAGE_INGEST_TOKEN": true}
	if !maps.Equal(optional, want) {
		t.Errorf("want %v, got %v", want, optional)
	}
	for _, v := range r.deployment.Spec.Template.Spec.Containers[0].Env {
		if v.Name == "WEIR_USAGE_INGEST_TOKEN" && v.ValueFrom.SecretKeyRef.Optional != nil {
			t.Error("relays start without their Secret")
		}
	}
}
