package relay

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// The item that stops a line is named until a person has settled it, even if its failure has also paused the lane.
func TestHaltingItemIsNamed(t *testing.T) {
	const series = `lane_halting_item{exporter="stripe"}`
	db := pgtest.Migrated(t)
	p := newProvider()
	p.say(func(it *machine.Item) exporter.Outcome {
		if it.ID == 2 {
			return exporter.Outcome{Kind: exporter.Uncertain, Health: exporter.Unauthorized, Code: "http_401"}
		}
		return exporter.Outcome{Kind: exporter.Accepted}
	})
	enqueue(t, db.Pool(), "", 3)
	registry := prometheus.NewRegistry()
	start(t, db.URL(), p, func(c *Config) {
		c.Registerer, c.Lanes[0].Order, c.Replication.StatusInterval = registry, machine.StopTheLine, 200*time.Millisecond
	})
	pgtest.Eventually(t, patience, func() error {
		got := values(t, registry)
		if halted := got[`lane_paused{exporter="stripe",reason="halted"}`]; got[series] != 2 || halted != 1 {
			return fmt.Errorf("halted is %v, by item %v", halted, got[series])
		}
		return nil
	})
	db.Exec(t, `UPDATE weir.deliveries SET from_state = state, state = 'accepted', accepted_at = clock_timestamp() WHERE id = 2`)
	pgtest.Eventually(t, patience, func() bool {
		_, there := values(t, registry)[series]
		return !there
	})
}
