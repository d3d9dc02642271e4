package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// configured returns the same database with another configuration file.
func (v volume) configured(file string) volume {
	env := slices.DeleteFunc(slices.Clone(v.env), func(e string) bool { return strings.HasPrefix(e, "WEIR_STRIPE_") })
	return volume{newCLI(v.t, append(env, "WEIR_CONFIG="+saved(v.t.TempDir(), "weir.yaml", file))...), v.db}
}

// enqueues inserts 20 items. what is "meter" or "feature".
func (v volume) enqueues(prefix, mode, version, what, name string) {
	v.db.Exec(v.t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 't', $1::text || g, $2, $3, jsonb_build_object('customer', 'cus_' || g, $4::text, $5::text, 'value', 1, 'timestamp', extract(epoch FROM now())::bigint)
  FROM generate_series(1, 20) g`, prefix, mode, version, what, name)
}

func stripeLaneFile(url, key, more string) string {
	return fmt.Sprintf("home: production\nlanes:\n  stripe:\n    type: stripe\n    stripe: {url: %q, key: %s, %s}\n", url, key, more)
}

// In a rolling deploy, the old relay leaves to the new one what only that can send, from the moment it is ready.
func TestRollingDeployQuarantinesNothing(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, tt := range map[string]struct{ mapping, version, feature string }{
		"a new version": {`version: "2", accepted_versions: ["1"], features: {chat: {meter: tokens}}`, "2", "chat"},
		"a new feature": {`version: "1", features: {chat: {meter: tokens}, voice: {meter: tokens}}`, "1", "voice"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stripe := newAccount(t)
			v := stripe.volume(t)
			old := v.configured(stripeLaneFile(stripe.url, "sk_test_weir", `mapping: {version: "1", features: {chat: {meter: tokens}}}`))
			next := v.configured(stripeLaneFile(stripe.url, "sk_test_weir", "mapping: {"+tt.mapping+"}"))
			stopOld, stopNext := old.relay(), next.relay()
			v.enqueues("new", "test", tt.version, "feature", tt.feature)
			v.has(map[string]int{"accepted": 20})
			stripe.wantBilled(t, 20)

			// It doesn't matter which relay has started last, nor whether the other one is restarting.
			stopOld()
			old.relay()
			stopNext()
			v.enqueues("later", "test", tt.version, "feature", tt.feature)
			v.enqueues("for both", "test", "1", "feature", "chat")
			pgtest.Eventually(t, time.Minute, func() bool { return stripe.Totals().Billed >= 40 })
			next.relay()
			v.has(map[string]int{"accepted": 60})

			v.enqueues("wrong", "test", "1", "feature", "nobody's")
			v.has(map[string]int{"accepted": 60, "quarantined feature_unmapped": 20})
		})
	}
}

// While production restarts, no relay with another destination takes the lane's live items.
func TestLaneKeepsItsDestination(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, standby := range []string{"null", "another url", "a test key", "a key that hides its account"} {
		t.Run(standby, func(t *testing.T) {
			t.Parallel()
			stripe, other := newAccount(t), newAccount(t)
			v := stripe.volume(t)
			production := v.configured(stripeLaneFile(stripe.url, "sk_live_weir", ""))
			second := v.configured(map[string]string{
				"null":                         "lanes:\n  stripe: {type: \"null\"}\n",
				"another url":                  stripeLaneFile(other.url, "sk_live_weir", ""),
				"a key that hides its account": stripeLaneFile(stripe.url, "rk_live_other", ""),
				"a test key":                   stripeLaneFile(stripe.url, "sk_test_weir", ""),
			}[standby])
			v.enqueues("first", "live", "1", "meter", "tokens")
			production.run("run", "--once").wants(exitOK)

			v.enqueues("second", "live", "1", "meter", "tokens")
			second.run("run", "--once")
			v.has(map[string]int{"accepted": 20, "pending": 20})
			found := diagnose(second.cli, exitFindings)["lane stripe"]
			if found.Level != doctor.Fail || !strings.Contains(found.Fix, "weir adopt --lane stripe") {
				t.Errorf("doctor finds %+v", found)
			}

			second.relay()
			production.relay()
			v.has(map[string]int{"accepted": 40})
			stripe.wantBilled(t, 40)
		})
	}
}

// An operator moves a lane in one explicit step. Then the old destination is the one that gets nothing.
func TestAdoptMovesALane(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	from, to := newAccount(t), newAccount(t)
	v := from.volume(t)
	before, after := v.configured(stripeLaneFile(from.url, "sk_live_weir", "")), v.configured(stripeLaneFile(to.url, "sk_live_weir", ""))
	after.run("adopt", "--lane", "stripe").wants(exitOK, "nothing to adopt")
	v.enqueues("first", "live", "1", "meter", "tokens")
	before.run("run", "--once").wants(exitOK)

	v.enqueues("second", "live", "1", "meter", "tokens")
	stop := after.relay()
	pgtest.Eventually(t, time.Minute, func() bool {
		return strings.Contains(after.run("status").stdout, "live items to another destination")
	})
	var shown struct{ Token string }
	after.run("adopt", "--lane", "stripe", "--json").wants(exitOK).json(&shown)
	after.run("adopt", "--lane", "other").wants(exitUsage, "no lane")
	after.run("adopt", "--lane", "stripe", shown.Token).wants(exitUsage, "--reason")
	if r := before.run("adopt", "--lane", "stripe", shown.Token, "--reason", "the wrong file"); r.code == exitOK {
		t.Errorf("the token of another configuration was taken: %s", r.stdout)
	}
	after.run("adopt", "--lane", "stripe", "AAAA-AAAA", "--reason", "an old token").wants(exitFailed, "run weir adopt --lane stripe without the token")
	to.wantBilled(t, 0)
	after.run("adopt", "--lane", "stripe", shown.Token, "--reason", "a new account").wants(exitOK, "moved lane stripe")
	v.has(map[string]int{"accepted": 40})
	after.run("operations").wants(exitOK, "a new account")
	stop()

	v.enqueues("third", "live", "1", "meter", "tokens")
	before.run("run", "--once").wants(exitFailed, "weir adopt --lane stripe")
	from.wantBilled(t, 20)
	to.wantBilled(t, 20)
}
