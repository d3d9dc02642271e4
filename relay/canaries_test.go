package relay

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A day of probes, each with an untried item, and then a probe for another customer.
func TestCanariesOfADay(t *testing.T) {
	for name, tt := range map[string]struct {
		customers  int
		cost       machine.Cost
		sent       int
		takesOther bool
	}{
		"all may have arrived":      {customers: 1000, cost: machine.Counted, sent: 8},
		"one customer's items fail": {customers: 1, cost: machine.Counted, sent: 1, takesOther: true},
		"no request leaves":         {customers: 1000, cost: machine.Unsent, sent: 24*60*4 - 1, takesOther: true},
	} {
		t.Run(name, func(t *testing.T) {
			var c canaries
			now := time.Now()
			sent := 0
			for i := range 24 * 60 * 60 {
				item := &machine.Item{ID: int64(i), Untried: true}
				customer := fmt.Sprint(i % tt.customers)
				c.follow(time.Time{}, now)
				if c.admit(item, customer, now) {
					sent++
					c.ended(item, customer, exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Cost: tt.cost})
				}
				now = now.Add(time.Second)
			}
			other := &machine.Item{Untried: true}
			if took := c.admit(other, "other", now); sent != tt.sent || took != tt.takesOther {
				t.Errorf("%d items were sent, and the other customer's: %t", sent, took)
			}
			c.follow(now, now.Add(time.Second))
			if !c.admit(other, "0", now.Add(time.Minute)) {
				t.Error("the next outage doesn't start afresh")
			}
		})
	}
}

// hastenCanaries is as if the time between two canaries had passed, late in an outage. No time passes during a call.
func hastenCanaries(l *lane) {
	c := &l.sender.canaries
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, calls := l.flow.Held(); calls > 0 {
		return
	}
	c.repeatAt = time.Time{}
	c.untried = time.Now().Add(-canaryEvery)
	c.gap = longestCanaryGap
}

// While the provider is down, the lane sends one item again and again, and another when that one is gone. That ends the
// pause, although no check ever passes.
func TestCanaryIsRepeated(t *testing.T) {
	for name, to := range map[string]destination{
		"Stripe":          aStripe(false, false),
		"Stripe's stream": aStripe(true, false),
		"Metronome":       aMetronome,
	} {
		t.Run(name, func(t *testing.T) {
			if name != "Stripe" {
				pgtest.Long(t)
			}
			t.Parallel()
			f, e := to(t, http.StatusServiceUnavailable, "")
			var down atomic.Bool
			down.Store(true)
			refused := refuseChecks(f, &down)
			db := pgtest.Migrated(t)
			r := build(t, db.URL(), e, func(c *Config) { c.Policy = hasty() })
			l := r.lanes[0]
			trip(l)
			enqueueUsage(t, db, 200)
			r.run(t)
			hastenUntil := func(done func() bool) {
				t.Helper()
				pgtest.Eventually(t, patience, func() bool {
					hastenCanaries(l)
					return done()
				})
			}
			hastenUntil(func() bool { return refused.Load() >= 4 })

			const tried = `SELECT id FROM weir.deliveries WHERE state = 'pending' AND first_attempt_at IS NOT NULL`
			var gone int
			pgtest.Eventually(t, patience, func() bool {
				tag, err := db.Pool().Exec(t.Context(), `SET LOCAL session_replication_role = replica;
					UPDATE weir.deliveries SET first_attempt_at = now() - interval '40 days' WHERE id IN (`+tried+` FOR UPDATE)`)
				gone = int(tag.RowsAffected())
				return err == nil && gone > 0
			})
			if gone != 1 {
				t.Errorf("%d items may have arrived", gone)
			}
			down.Store(false)
			hastenUntil(func() bool { return r.Status().Lanes[0].Paused == "" })
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 199, machine.Uncertain: 1})
		})
	}
}
