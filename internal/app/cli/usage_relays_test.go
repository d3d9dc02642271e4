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
)

// A relay with a key of the other mode changes nothing about what the first one bills, and both say so. A person
// changes the mode.
func TestRelaysDontChangeEachOthersMeters(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	configure(t, c, "usage: {interval: 10ms, meters: {tokens: {grace: 1ms}}}")
	other := *c
	other.env = override(other.env, []string{"WEIR_STRIPE_KEY=sk_test_weir", "WEIR_RELAY_OWNER=other"})
	c.env = override(c.env, []string{"WEIR_STRIPE_KEY=sk_live_weir", "WEIR_HOME=production", "WEIR_RELAY_OWNER=first"})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	hour := time.Now().UTC().Truncate(time.Hour).Add(-5 * time.Hour)
	billed := func(n int) func() error {
		return func() error {
			var live, others int
			err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FILTER (WHERE mode = 'live' AND state = 'accepted'), count(*) FILTER (WHERE mode <> 'live')
				FROM weir.items`).Scan(&live, &others)
			if err == nil && (live != n || others != 0) {
				err = fmt.Errorf("want %d items accepted in live mode, got %d, and %d in test mode", n, live, others)
			}
			return err
		}
	}
	_, done := c.runBeside(ctx)
	happens(t, db, hour, "tokens", "1")
	pgtest.Eventually(t, 30*time.Second, billed(1))
	log, otherDone := other.runBeside(ctx)
	pgtest.Eventually(t, 30*time.Second, func() error {
		var n int
		err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.relays`).Scan(&n)
		if err == nil && n != 2 {
			err = fmt.Errorf("%d relays are alive", n)
		}
		return err
	})
	for i := range 4 {
		happens(t, db, hour.Add(time.Duration(i)*time.Hour), "tokens", "1")
		pgtest.Eventually(t, 30*time.Second, billed(i+2))
	}
	const whose, difference = "relay other has settings for meter tokens", "mode is live, not test"
	c.run("usage", "status").wants(exitOK, whose, difference)
	c.run("status").wants(exitOK, whose, difference)
	found := diagnose(c, exitFindings)
	expect(t, found, "meters", doctor.Fail, whose)
	expect(t, found, "meters", doctor.Fail, difference)
	pgtest.Eventually(t, time.Minute, func() bool {
		return strings.Contains(log.String(), "this relay's settings for a meter differ")
	})
	cancel()
	<-done
	<-otherDone
	if n := len(s.Usage()); n == 0 {
		t.Error("Stripe has no usage")
	}

	preview := c.run("usage", "mode", "test").wants(exitOK, "tokens  live  test  0", "Nothing was changed")
	_, token, _ := strings.Cut(preview.stdout, "--token ")
	c.run("usage", "mode", "test", "--yes", "--token", strings.Fields(token)[0]).wants(exitOK, "tokens  live  test")
	c.run("usage", "mode", "test").wants(exitOK, "nothing to change", "in test mode")
	c.run("usage", "mode", "live", "tokns").wants(exitUsage, `"tokns"`)
	c.run("usage", "mode", "live", "tokens", "tokns").wants(exitUsage, `"tokns"`)
	c.run("usage", "mode", "free").wants(exitUsage, "name the mode")
}
