package relay

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// rated allows 400 calls a second, to all relays together or to each.
type rated struct {
	scoped
	shares bool
}

func (r rated) SharesRate() bool { return r.shares }

func (r rated) Limits() exporter.Limits {
	limits := r.scoped.Limits()
	limits.Rate = 400
	return limits
}

func TestRelaysShareADefaultRate(t *testing.T) {
	db := pgtest.Migrated(t)
	account := func(mode string, shares bool) rated {
		return rated{scoped: scoped{provider: newProvider(), mode: mode}, shares: shares}
	}
	hasRate := func(r *Relay, others, want int) {
		t.Helper()
		pgtest.Eventually(t, patience, func() error {
			known := r.Status().Relays
			got := 4 * r.lanes[0].flow.Runs(1, time.Now()).Items // runs may take a quarter of a second's calls
			if known == nil || len(known) != others || got != want {
				r.peers.Hurry()
				return fmt.Errorf("%d calls a second beside %d relays, want %d beside %d", got, len(known), want, others)
			}
			return nil
		})
	}
	first := start(t, db.URL(), account("live", true), func(c *Config) { c.Owner = "first" })
	hasRate(first.Relay, 0, 400)
	second := start(t, db.URL(), account("live", true), func(c *Config) { c.Owner = "second" })
	hasRate(second.Relay, 1, 200)
	otherMode := start(t, db.URL(), account("test", true), func(c *Config) { c.Owner = "other mode" })
	hasRate(otherMode.Relay, 2, 400)
	ownRate := start(t, db.URL(), account("test", false), func(c *Config) { c.Owner = "own rate" })
	hasRate(ownRate.Relay, 3, 400)
	hasRate(first.Relay, 3, 200)

	if err := second.stop(); err != nil {
		t.Fatal(err)
	}
	hasRate(first.Relay, 2, 400)
}
