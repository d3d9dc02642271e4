package cli

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// afterLiveItems returns a sandbox, and a database that has sent it 20 live items with the key sk_live_first.
func afterLiveItems(t *testing.T) (_ *sandbox.Sandbox, url string, _ volume) {
	stripe := sandbox.New(sandbox.Config{
		Meters: []sandbox.Meter{{EventName: "tokens"}},
		Keys: []sandbox.Key{
			{Secret: "sk_live_first"},
			{Secret: "sk_live_rotated"},
			{Secret: "rk_live_discreet", Allow: []string{"/v1/billing"}},
		},
	})
	t.Cleanup(stripe.Close)
	server := httptest.NewServer(stripe.Handler())
	t.Cleanup(server.Close)
	v := (&account{url: server.URL}).volume(t, "WEIR_REPLICATION_ENABLED=false")
	v.enqueues("first", "live", "1", "meter", "tokens")
	v.configured(stripeLaneFile(server.URL, "sk_live_first", "")).run("run", "--once").wants(exitOK)
	return stripe, server.URL, v
}

// awaitOnlyNeed waits until weir status has one problem, which has this code, and returns the status.
func awaitOnlyNeed(c *cli, code string) (status admin.Status) {
	c.t.Helper()
	pgtest.Eventually(c.t, time.Minute, func() error {
		status = admin.Status{}
		c.run("status", "--json").json(&status)
		needs := slices.DeleteFunc(slices.Clone(status.Needs), func(p problem.Case) bool {
			return p.Family() == "polling" || p.Code == "payers.not_subscribed_yet" // the tests' customers have no subscriptions
		})
		if len(needs) != 1 || needs[0].Code != code {
			return fmt.Errorf("the problems are %+v", needs)
		}
		return nil
	})
	return status
}

// laneFindings returns the findings of weir doctor about lanes and their accounts, except those that pass.
func laneFindings(c *cli, exit int) (found []doctor.Finding) {
	c.t.Helper()
	c.run("doctor", "--json").wants(exit).json(&found)
	return slices.DeleteFunc(found, func(f doctor.Finding) bool {
		return f.Level == doctor.OK || !strings.HasPrefix(f.Check, "lane") && f.Check != "accounts"
	})
}

// A refused key or an outage is one problem, which every output names, also if it hides the account of a new key.
func TestKeyOrOutageIsOneProblem(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, tt := range map[string]struct {
		key, failing, headline, reason string
		exit                           int
	}{
		"a mistyped key":         {"sk_live_typo", "", "Stripe refuses weir's credentials", "unauthorized", exitFindings},
		"a new key in an outage": {"sk_live_rotated", "/v1", "Stripe answers with HTTP 5", "unreachable", exitOK},
		"an outage":              {"sk_live_first", "/v1", "Stripe answers with HTTP 5", "unreachable", exitOK},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stripe, url, v := afterLiveItems(t)
			if tt.failing != "" {
				_, err := stripe.AddFault(fault.Rule{Match: fault.Match{PathPrefix: tt.failing}, Action: fault.Action{Kind: fault.Status}})
				must(err)
			}
			v.enqueues("second", "live", "1", "meter", "tokens")
			w := watchRelay(v.configured(stripeLaneFile(url, tt.key, "")).cli)

			if title := awaitOnlyNeed(w.cli, "delayed.cant_send").Title; !strings.Contains(title, tt.headline) {
				t.Errorf("the headline is %q", title)
			}
			metrics := w.get(w.metrics + "/metrics")
			if !strings.Contains(metrics, `weir_lane_paused{exporter="stripe",reason="`+tt.reason+`"} 1`) ||
				strings.Contains(metrics, `weir_trouble{exporter="stripe",step="place"} 1`) {
				t.Errorf("the alerts would name another cause:\n%s", metrics)
			}
			found := laneFindings(w.cli, tt.exit)
			if len(found) != 1 || !strings.Contains(found[0].What, tt.headline) || strings.Contains(found[0].Fix, "adopt") {
				t.Errorf("doctor finds %+v", found)
			}
			if tt.key != "sk_live_first" {
				w.run("adopt", "--lane", "stripe").wants(exitFailed, "nothing to adopt")
				v.has(map[string]int{"accepted": 20, "pending": 20})
			}
			if tt.failing != "" {
				stripe.ClearFaults()
				pgtest.Eventually(t, 15*time.Second, func() bool { return stripe.Totals().Billed == 40 })
			}
		})
	}
}

// A run that can't read the account of its key sends nothing, and names the cause.
func TestRunOnceNamesWhyTheAccountIsUnknown(t *testing.T) {
	t.Parallel()
	stripe, url, v := afterLiveItems(t)
	v.enqueues("second", "live", "1", "meter", "tokens")
	fails := func(key, cause string) {
		t.Helper()
		r := v.configured(stripeLaneFile(url, key, "")).run("run", "--once")
		lines := strings.Split(strings.TrimSpace(r.stderr), "\n")
		if last := lines[len(lines)-1]; r.code != exitFailed || !strings.Contains(last, cause) || strings.Contains(last, "adopt") {
			t.Errorf("with %s: exit code %d, and %s", key, r.code, last)
		}
	}
	fails("sk_live_typo", "http_401")
	fails("rk_live_discreet", "let the key read its account")
	_, err := stripe.AddFault(fault.Rule{Match: fault.Match{PathPrefix: "/v1/account"}, Action: fault.Action{Kind: fault.Status}})
	must(err)
	fails("sk_live_rotated", "http_503")
	v.has(map[string]int{"accepted": 20, "pending": 20})
}

// A destination that has never taken an item may have a wrong URL, so doctor fails, and doesn't call that harmless.
func TestDoctorFailsForADestinationThatNeverWorked(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	stripe := newAccount(t)
	_, err := stripe.AddFault(fault.Rule{Action: fault.Action{Kind: fault.Status}})
	must(err)
	v := stripe.volume(t, "WEIR_REPLICATION_ENABLED=false")
	v.enqueues("first", "test", "1", "meter", "tokens")
	v.relay()
	awaitOnlyNeed(v.cli, "delayed.cant_send")
	found := laneFindings(v.cli, exitFindings)
	if len(found) != 1 || strings.Contains(found[0].What, "No action") || !strings.Contains(found[0].Fix, "stripe.url") {
		t.Errorf("doctor finds %+v", found)
	}
}

// Meters that the provider lacks are one thing to do, in weir status and in weir doctor.
func TestMissingMetersAreOneProblem(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	stripe := newAccount(t)
	meters := "usage: {meters: {calls: {}, images: {}, seats: {}}}\n"
	v := stripe.volume(t, "WEIR_REPLICATION_ENABLED=false").configured(stripeLaneFile(stripe.url, "sk_test_weir", "") + meters)
	v.relay()
	needs := fmt.Sprint(awaitOnlyNeed(v.cli, "account.meter_unknown").Needs)
	found := laneFindings(v.cli, exitFindings)
	for _, meter := range []string{"calls", "images", "seats"} {
		if !strings.Contains(needs, meter) || len(found) != 1 || !strings.Contains(found[0].What, meter) {
			t.Fatalf("for %s, status has %s, and doctor %+v", meter, needs, found)
		}
	}
}
