package cli

import (
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// withGrantsOf returns c in a new role that has the grants of one of weir's roles.
func withGrantsOf(c *cli, db *pgtest.DB, model string) *cli {
	role := db.Name() + "_" + model
	db.Exec(c.t, "CREATE ROLE "+role)
	grants := regexp.MustCompile(`GRANT [^;]* TO ` + model + `;`)
	for _, grant := range grants.FindAllString(textOf(repository+"/migrations/grants.txt"), -1) {
		db.Exec(c.t, strings.Replace(grant, model+";", role+";", 1))
	}
	env := append(slices.Clip(c.env), "WEIR_DATABASE_URL="+db.URL()+"&role="+role, "WEIR_REPLICATION_ENABLED=false")
	return newCLI(c.t, env...)
}

func pauseForMaintenance(c *cli, lane string) {
	var preview struct{ Token string }
	c.run("pause", lane, "--json").wants(exitOK).json(&preview)
	c.run("pause", lane, "--yes", "--token", preview.Token, "--reason", "maintenance").wants(exitOK, "paused by")
}

// A pause is intended, so it fails no check, whichever lanes are paused and whoever asks.
func TestDoctorPassesAPausedLane(t *testing.T) {
	t.Parallel()
	for _, paused := range [][]string{{"a"}, {"a", "b"}} {
		t.Run(strings.Join(paused, " and "), func(t *testing.T) {
			t.Parallel()
			c, db := onDatabase(t)
			c.env = append(c.env, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", `lanes: {a: {type: "null"}, b: {type: "null"}}`))
			for _, lane := range paused {
				pauseForMaintenance(c, lane)
			}
			db.Exec(t, `SELECT weir.enqueue('t', '1', 'test', '1', '{}', exporter => 'a')`)
			db.Exec(t, `
DO $$ BEGIN
    SET LOCAL session_replication_role = replica;
    UPDATE weir.deliveries SET next_attempt_at = now() - interval '1 hour';
END $$`)

			expect(t, diagnose(c, exitOK, "--offline"), "rehearsal", doctor.OK, "claimed")
			relay := withGrantsOf(c, db, "weir_relay")
			if f := diagnose(relay, exitOK, "--offline")["rehearsal"]; f.Fix != "" {
				t.Errorf("the relays' role is told %+v", f)
			}
		})
	}
}

// Usage that has waited for hours in a paused lane fails doctor, and only as that one problem.
func TestDoctorFailsForUsageInAPausedLane(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	v := newAccount(t).volume(t)
	pauseForMaintenance(v.cli, "stripe")
	earlier := time.Now().Add(-2 * time.Hour)
	v.holds("cus_1", 5, earlier, earlier)
	v.relay()
	awaitTrue(t, v.db, `SELECT FROM weir.reports`)
	if said := v.run("doctor").wants(exitFindings, "weir resume stripe").stdout; strings.Count(said, "\nfail ") != 1 {
		t.Errorf("want one failure:\n%s", said)
	}
}

// A key that has sent nothing yet is judged by its account.
func TestDoctorAsksWhoseKeyItIs(t *testing.T) {
	t.Parallel()
	stripe := sandbox.New(sandbox.Config{
		Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "tokens", Account: "acct_other"}},
		Keys: []sandbox.Key{
			{Secret: "sk_live_first"},
			{Secret: "sk_live_rotated"},
			{Secret: "rk_live_discreet", Allow: []string{"/v1/billing"}},
			{Secret: "sk_live_stranger", Account: "acct_other"},
		},
	})
	t.Cleanup(stripe.Close)
	server := httptest.NewServer(stripe.Handler())
	t.Cleanup(server.Close)
	v := (&account{url: server.URL}).volume(t, "WEIR_REPLICATION_ENABLED=false")
	operator := volume{withGrantsOf(v.cli, v.db, "weir_operator"), v.db}
	with := func(v volume, key string) *cli { return v.configured(stripeLaneFile(server.URL, key, "")).cli }
	v.enqueues("first", "live", "1", "meter", "tokens")
	with(v, "sk_live_first").run("run", "--once").wants(exitOK)

	for _, who := range []volume{v, operator} {
		expect(t, diagnose(with(who, "sk_live_rotated"), exitOK), "lane stripe", doctor.OK, "accepts the key")
		expect(t, diagnose(with(who, "sk_live_stranger"), exitFindings), "lane stripe", doctor.Fail, "is configured with acct_other")
	}
	with(v, "sk_live_rotated").run("adopt", "--lane", "stripe").wants(exitOK, "nothing to adopt")

	// A relay would send nothing with a key that hides its account. An operator's key sends nothing anyway.
	expect(t, diagnose(with(v, "rk_live_discreet"), exitFindings), "lane stripe", doctor.Fail, "can't be read")
	expect(t, diagnose(with(operator, "rk_live_discreet"), exitOK), "lane stripe", doctor.Warn, sandbox.DefaultAccount)
}
