package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// relaying runs a relay until the test ends.
func (c *cli) relaying() {
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan *result)
	go func() { done <- c.runContext(ctx, "run") }()
	c.t.Cleanup(func() { stop(); (<-done).wants(exitOK) })
}

// comesToSay waits until a command prints all texts, and returns its output.
func (c *cli) comesToSay(command string, texts ...string) (out string) {
	c.t.Helper()
	pgtest.Eventually(c.t, 2*time.Minute, func() error {
		out = c.run(strings.Fields(command)...).stdout
		for _, text := range texts {
			if !strings.Contains(out, text) {
				return fmt.Errorf("%s lacks %q:\n%s", command, text, out)
			}
		}
		return nil
	})
	return out
}

// Relays verify where they may, deliver in any case, and no verdict claims what they haven't checked.
func TestVerificationIsOnWhereItMayBe(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const unverified = "weir has lost no item, but the provider's count isn't fully verified."
	for name, tt := range map[string]struct {
		env     []string
		state   machine.State
		says    []string
		exit    int
		finding doctor.Level
	}{
		"by default":             {nil, machine.Confirmed, []string{"No item is lost or "}, exitOK, doctor.OK},
		"switched off":           {[]string{"WEIR_RECONCILE_ENABLED=false"}, machine.Accepted, []string{unverified, "reconciling is off"}, exitOK, ""},
		"accepted items removed": {[]string{"WEIR_LANES_STRIPE_REMOVE=accepted"}, machine.Accepted, []string{unverified, "reconciling is off"}, exitOK, ""},
		"a key that only sends":  {[]string{"WEIR_STRIPE_KEY=rk_test_sends"}, machine.Accepted, []string{unverified, "their sums fails"}, exitOK, doctor.Warn},
		"such a key, and asked for": {[]string{"WEIR_STRIPE_KEY=rk_test_sends", "WEIR_RECONCILE_ENABLED=true"},
			machine.Accepted, []string{unverified, "their sums fails"}, exitFindings, doctor.Fail},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBilling(t, sandbox.Config{Keys: []sandbox.Key{{Secret: "sk_test_weir"}, {Secret: "rk_test_sends", Allow: []string{"/v1/billing/meter_events"}}}})
			b.env = override(b.env, append(tt.env, "WEIR_HTTP_LISTEN=off", "WEIR_RECONCILE_INTERVAL=200ms", "WEIR_RECONCILE_REQUESTS_PER_HOUR=1000000"))
			if got := diagnose(b.cli, tt.exit)["verification"]; got.Level != tt.finding {
				t.Errorf("doctor: got %+v, want level %q", got, tt.finding)
			}
			id := b.enqueue("cus_1")
			b.relaying()
			pgtest.Eventually(t, time.Minute, func() bool { return stateOf(t, b.db, id) == tt.state })
			for _, command := range []string{"top", "status"} {
				if out := b.comesToSay(command, tt.says...); tt.state == machine.Accepted && strings.Contains(out, "No item is lost or") {
					t.Errorf("%s claims too much:\n%s", command, out)
				}
			}
			if got := stateOf(t, b.db, id); got != tt.state {
				t.Errorf("the item is %s, want %s", got, tt.state)
			}
		})
	}
}
