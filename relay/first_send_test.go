package relay

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A sweep finds an item that has waited for 13 minutes. Its first call doesn't leave, and its second one fails.
func TestEachFirstSendCountsOnceWithItsWholeWait(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	registry := prometheus.NewRegistry()
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, due_at)
VALUES ('t', 'late', 'test', '1', '{}', now() - interval '13 minutes')`)
	outcomes := make(chan exporter.Outcome, 3)
	outcomes <- handedBack(0, "scripted")
	outcomes <- exporter.Outcome{Kind: exporter.Retry, Code: "scripted"}
	outcomes <- exporter.Outcome{Kind: exporter.Accepted}
	p.say(func(*machine.Item) exporter.Outcome { return <-outcomes })
	r := start(t, db.URL(), p, func(c *Config) {
		c.Registerer = registry
		c.Policy.BackoffBase = time.Millisecond
	})
	activity := func() Activity { return r.Status().Lanes[0].Activity }
	pgtest.Eventually(t, patience, func() bool { return activity().Outcomes[exporter.Accepted] == 1 })

	if h := activity().Latency; h.Count() != 1 || h.Within(10*time.Minute) != 0 {
		t.Errorf("want one send above ten minutes in the activity, got %v", h)
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	counts := map[float64]uint64{}
	for _, f := range families {
		if f.GetName() == "weir_commit_to_send_seconds" {
			for _, b := range f.GetMetric()[0].GetHistogram().GetBucket() {
				counts[b.GetUpperBound()] = b.GetCumulativeCount()
			}
		}
	}
	if counts[600] != 0 || counts[900] != 1 {
		t.Errorf("want one send between 10 and 15 minutes in the metric, got %v", counts)
	}
}

func TestFirstSendAllowsForAnotherClock(t *testing.T) {
	now := time.Now()
	for _, ahead := range []time.Duration{-time.Hour, 0, time.Hour} {
		claimed := now.Add(ahead)
		call := callEnded{
			items:    []machine.Item{{Untried: true, InsertedAt: claimed.Add(-2 * time.Second), ClaimedAt: claimed}},
			outcomes: []exporter.Outcome{{Kind: exporter.Accepted}},
			claimed:  now,
			during:   Interval{Began: now.Add(time.Second)},
		}
		if waited, first := call.firstSend(0); !first || waited != 3*time.Second {
			t.Errorf("the database is %v ahead: got %v, %v; want 3s", ahead, waited, first)
		}
	}
}
