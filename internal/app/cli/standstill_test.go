package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// standstill is something that keeps items waiting, or weir from its best, and what each of its outputs says of it. "" is:
// nothing, all is well there.
type standstill struct {
	what string
	harm []string // statements, by the schema's owner, while a relay runs; ROLE is the relay's, DB the database

	doctor string // the check that fails, and some of its words: "check: words"
	health string // words of /healthz, which answers 503
	log    string // words of a line
	metric string // a series that is above zero, or a whole line
	status string // words of weir status
}

// Nothing stands still in silence.
var standstills = []standstill{
	{"row security on weir's tables", []string{`ALTER TABLE weir.deliveries ENABLE ROW LEVEL SECURITY`},
		"rehearsal: row-level security policy", "row-level security policy", "row security would hide rows", `weir_trouble{exporter="",step="look"}`, "(step look) has failed"},
	{"a privilege that was taken away", []string{`REVOKE SELECT ON weir.outbox FROM ROLE`},
		"privileges: weir.outbox SELECT", "permission denied for table outbox", "permission denied for table outbox", `weir_trouble{exporter="",step="look"}`, "(step look) has failed"},
	{"a constraint that somebody added", []string{`ALTER TABLE weir.deliveries ADD CONSTRAINT mine CHECK (state <> 'leased') NOT VALID`},
		"rehearsal: mine", "constraint \"mine\"", "Failing row contains", `weir_trouble{exporter="stripe",step="claim"}`, "TROUBLE: lane stripe: "},
	{"a trigger that undoes weir's updates", []string{
		`CREATE FUNCTION public.keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'`,
		`CREATE TRIGGER keep BEFORE UPDATE ON weir.deliveries FOR EACH ROW EXECUTE FUNCTION public.keep()`},
		"rehearsal: trigger on weir.deliveries", "no claim gets it", "no claim gets it", `weir_trouble{exporter="stripe",step="due"}`, "(step due) has failed"},
	{"the trigger of `weir.outbox` switched off", []string{`ALTER TABLE weir.outbox DISABLE TRIGGER write_delivery`},
		"rehearsal: the trigger write_delivery", "the trigger write_delivery", "your application can't enqueue items", `weir_trouble{exporter="",step="stage"}`, "(step stage) has failed"},
	{"a table locked by a session that stays", []string{`LOCKED`},
		"rehearsal: lock timeout", "(step look) has failed", "the relay can't read or claim items", `weir_trouble{exporter="",step="look"}`, "(step look) has failed"},
	{"the role may not log in any more", []string{`ALTER ROLE ROLE NOLOGIN`, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ROLE'`},
		"database: not permitted to log in", "not permitted to log in", "not permitted to log in", `weir_trouble{exporter="",step="look"}`, "(step look) has failed"},
	{"the database refuses connections, or is away", []string{`ALTER DATABASE DB ALLOW_CONNECTIONS false`, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ROLE'`},
		"database: not currently accepting connections", "not currently accepting connections", "not currently accepting connections", `weir_trouble{exporter="",step="look"}`, "(step look) has failed"},
	{"`database.url` leads to a standby", []string{`STANDBY`},
		"database: standby", "standby", "standby", "weir_database_reachable 0", "TROUBLE: "},
	{"the publication dropped", []string{`DROP PUBLICATION weir`, `SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE database = 'DB'`},
		"publication: doesn't publish", "", "not streaming; polling instead", `weir_trouble{exporter="",step="stream"}`, "(step stream) has failed"},
	{"the publication changed while a relay streams", []string{`ALTER PUBLICATION weir DROP TABLE weir.deliveries`},
		"publication: doesn't publish", "", "not streaming; polling instead", `weir_trouble{exporter="",step="stream"}`, "(step stream) has failed"},
	{"a synchronous standby that doesn't answer", []string{`UNACKNOWLEDGED`},
		"commit: synchronous_standby_names is 'nobody'", "commits wait for a synchronous standby", "commits wait for a synchronous standby", `weir_trouble{exporter="",step="commit"}`, "(step commit) has failed"},
	{"an index of weir's dropped", []string{`DROP INDEX weir.deliveries_attention_idx`},
		"schema objects: deliveries_attention_idx", "", "deliveries_attention_idx", `weir_trouble{exporter="",step="schema"}`, "(step schema) has failed"},
	{"a slot that is another database's, or somebody else's", []string{`SLOT`},
		"slot: isn't a pgoutput slot", "", "is not weir's", `weir_trouble{exporter="",step="stream"}`, "(step stream) has failed"},
	{"a lane that no relay has", []string{`INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload) VALUES ('t', 'x', 'stirpe', 'test', '1', '{}')`},
		"lanes: stirpe", "", "items wait for a lane that no relay has", `weir_unserved_lanes`, "which no relay runs"},
	{"an item that needs a person, in a lane with `stop_the_line`", []string{`HALTED`, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'first', 'test', '1', '{}');
UPDATE weir.deliveries SET from_state = state, state = 'leased', lease_owner = 'r', lease_expires_at = now(), lease_token = 1, attempts = 1, first_attempt_at = now();
UPDATE weir.deliveries SET from_state = state, state = 'uncertain', lease_owner = NULL, lease_expires_at = NULL, last_error = 'timeout'`},
		"lanes: is blocked by item 1", "", "", `weir_lane_paused{exporter="stripe",reason="halted"}`, "is blocked by item 1"},
	{"a database that is read-only by default", []string{
		`ALTER DATABASE DB SET default_transaction_read_only = on`, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ROLE'`},
		"database: is read-only", "is read-only", "is read-only", `weir_database_refusal{cause="read_only"}`, "is read-only"},
	{"tiny timeouts, a foreign `search_path` of role or database", []string{
		`ALTER ROLE ROLE SET statement_timeout = '1ms'`, `ALTER ROLE ROLE SET search_path = 'nowhere'`,
		`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ROLE'`},
		"", "", "", "", ""},
}

// Each output is read from the real program. It runs alone: what stands still fails at more and more steps while other
// tests keep this one waiting.
func TestNothingStandsStillInSilence(t *testing.T) {
	pgtest.Long(t)
	grants := documentedGrants(t, repository+"/docs/operate/roles.md")
	sites := make([]*site, len(standstills))
	for i, tt := range standstills {
		sites[i] = newSite(t, grants, func(s *site) string { return s.db.Name() })
		if tt.harm[0] == "SLOT" {
			sites[i].db.Exec(t, `SELECT pg_create_logical_replication_slot($1, 'test_decoding')`, sites[i].db.Name())
		}
		if tt.harm[0] == "HALTED" {
			sites[i].env = override(sites[i].env, []string{"WEIR_LANES_STRIPE_ORDER=stop_the_line"})
		}
		if tt.harm[0] == "STANDBY" {
			sites[i].env = override(sites[i].env, way(t, standby(t)))
		}
		if tt.harm[0] == "UNACKNOWLEDGED" { // the setting is the server's
			sites[i].own = pgtest.Installed(t, nil).URL("postgres")
			if err := migrations.Up(t.Context(), sites[i].own); err != nil {
				t.Fatal(err)
			}
			sites[i].env = override(sites[i].env, way(t, sites[i].own))
		}
		sites[i].start()
	}
	for i, tt := range standstills {
		s := sites[i]
		if tt.harm[0] != "STANDBY" {
			awaitMessage(t, &s.said, "delivering")
		}
		if tt.harm[0] != "STANDBY" && tt.harm[0] != "SLOT" { // a relay ends if its very first stream is refused
			awaitMessage(t, &s.said, "replication: streaming")
		}
		s.harm(tt.harm)
		if tt.harm[0] != "LOCKED" && !strings.HasSuffix(tt.harm[0], "write_delivery") { // it would wait too, or fail
			s.enqueue("late")
		}
	}
	for i, tt := range standstills {
		t.Run(tt.what, func(t *testing.T) {
			t.Parallel()
			s := sites[i]
			s.t = t
			s.sees(t, tt)
		})
	}
}

// lowercase checks that every key of a JSON value is in snake_case, as deep as it goes.
func lowercase(t *testing.T, path string, value any) {
	t.Helper()
	switch v := value.(type) {
	case []any:
		for _, one := range v {
			lowercase(t, path+"[]", one)
		}
	case map[string]any:
		for key, one := range v {
			if !regexp.MustCompile(`^[a-z][a-z0-9_]*$`).MatchString(key) {
				t.Errorf("/status: %s.%s is not in snake_case", path, key)
			}
			lowercase(t, path+"."+key, one)
		}
	}
}

// sees reads every output, and waits until each says what it should, a minute at most.
func (s *site) sees(t *testing.T, tt standstill) {
	if mode := os.Getenv("WEIR_TEST_POOLER"); mode != "" && strings.HasPrefix(tt.doctor, "database: not ") {
		t.Skipf("PgBouncer in %s mode keeps to itself why the server refuses it, and only ends the connection: its log has the reason", mode)
	}
	pgtest.Eventually(t, 75*time.Second, func() error {
		code, health := s.get("/healthz")
		if tt.health == "" && code != http.StatusOK || tt.health != "" && (code != http.StatusServiceUnavailable || !strings.Contains(health, tt.health)) {
			return fmt.Errorf("/healthz: %d %s, want %q; the log:\n%s", code, health, tt.health, s.said.String())
		}
		if _, metrics := s.get("/metrics"); tt.metric != "" && !positive(metrics, tt.metric) && !strings.Contains(metrics, "\n"+tt.metric+"\n") {
			return fmt.Errorf("metrics: want %s above zero", tt.metric)
		} else if troubled := regexp.MustCompile(`(?m)^weir_trouble.* 1$`).FindString(metrics); tt.metric == "" && troubled != "" {
			return fmt.Errorf("metrics: %s", troubled)
		}
		if n := strings.Count(s.said.String(), tt.log); tt.log != "" && n == 0 {
			return fmt.Errorf("log: want %q in\n%s", tt.log, s.said.String())
		}
		return nil
	})
	if n := strings.Count(s.said.String(), "level=ERROR"); n > 4 {
		t.Errorf("log: %d errors, want each once:\n%s", n, s.said.String())
	}
	var status any
	if _, body := s.get("/status"); json.Unmarshal([]byte(body), &status) != nil {
		t.Errorf("/status: %s", body)
	}
	lowercase(t, "", status)
	check, words, _ := strings.Cut(tt.doctor, ": ")
	if tt.doctor == "" {
		diagnose(s.cli, exitOK, "--offline")
	} else {
		expect(t, diagnose(s.cli, exitFindings, "--offline"), check, doctor.Fail, words)
	}
	if tt.status == "" {
		return
	}
	// weir status waits only two seconds for the relay, which an overloaded machine can exceed.
	pgtest.Eventually(t, 30*time.Second, func() error {
		if said := s.run("status"); !strings.Contains(said.stdout, tt.status) {
			return fmt.Errorf("status: want %q in\n%s\n%s", tt.status, said.stdout, said.stderr)
		}
		return nil
	})
}
