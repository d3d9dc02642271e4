package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/kafkatest"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// failures freezes, kills and stops the first of three brokers under a relay's load, and logs what that costs each lane.
func (c apache) failures(t *testing.T) {
	replicated := kafkatest.Topic{
		Replicas: [][]int32{{0, 1, 2}, {1, 2, 0}, {2, 0, 1}, {0, 2, 1}, {1, 0, 2}, {2, 1, 0}},
		Settings: map[string]string{"min.insync.replicas": "2"},
	}
	// Only partition 0 needs the first broker: as its only replica, or as one of the two that must be in sync.
	single := kafkatest.Topic{Replicas: [][]int32{{0}, {1}, {2}, {1}, {2}, {1}}}
	paired := kafkatest.Topic{
		Replicas: [][]int32{{1, 0}, {1, 2}, {2, 1}, {1, 2}, {2, 1}, {2, 1}},
		Settings: map[string]string{"min.insync.replicas": "2"},
	}
	exporters := map[string]*Exporter{
		"replicated":      c.exporter(t, c.create(t, replicated)),
		"replicated_once": c.exporter(t, c.create(t, replicated), noRepeats),
		"single":          c.exporter(t, c.create(t, single)),
		"single_once":     c.exporter(t, c.create(t, single), noRepeats),
		"paired_once":     c.exporter(t, c.create(t, paired), noRepeats),
	}
	l := startLanes(t, exporters)
	const perSecond = 40
	const enqueued = `SELECT count(*) >= $2 FROM weir.outbox WHERE subject_kind = $1 AND exporter = 'single'`
	first := c.Brokers[0]
	restart := func() { first.Restart(t) }
	for _, failure := range []struct {
		name  string
		begin func() (end func())
	}{
		{"frozen", first.Freeze},
		{"killed", func() func() { first.Kill(); return restart }},
		{"stopped", func() func() { first.Stop(); return restart }},
	} {
		c.awaitHealthy(t, exporters["paired_once"])
		c.electFirstReplicas(t)
		stop := l.enqueue(t, "before_"+failure.name, perSecond)
		l.await(t, enqueued, "before_"+failure.name, 3*perSecond)
		stop()
		l.awaitDrained(t)
		stop = l.enqueue(t, failure.name, perSecond)
		l.await(t, enqueued, failure.name, perSecond)
		end := failure.begin()
		l.await(t, enqueued, failure.name, 20*perSecond) // the controller needs 9 seconds to notice, and a call may take 15
		awaitFailedCheck(t, exporters["single"], "has no leader for partition 0,")
		awaitFailedCheck(t, exporters["paired_once"], "fewer replicas in sync than its min.insync.replicas of 2 for partition 0,")
		stop()
		end()
		ended := time.Now()
		l.awaitDrained(t)
		t.Logf("%s: all lanes were drained %v after the broker was back", failure.name, time.Since(ended).Round(time.Millisecond))
		for _, lane := range l.names {
			c.judge(t, l, lane, exporters[lane], failure.name)
		}
	}
}

// judge checks what a failure has done to a lane.
func (c apache) judge(t *testing.T, l *lanes, lane string, e *Exporter, failure string) {
	t.Helper()
	counts := arrivals(t, c.Records(t, e.settings.Topic))
	fates := l.fates(t, lane, failure)
	repeats, uncertain, absent := 0, 0, 0
	for _, f := range fates {
		repeats += max(counts[f.Number]-1, 0)
		switch {
		case f.State == "uncertain" && !e.settings.Repeat:
			uncertain++
			if counts[f.Number] == 0 {
				absent++
			}
		case f.State != "accepted" || counts[f.Number] == 0:
			t.Errorf("%s, %s: got %+v with %d records", failure, lane, f, counts[f.Number])
		}
	}
	own, others := split(fates)
	t.Logf("%s, %s: %d repeats, %d uncertain, of which %d never arrived\nbefore: %s\npartition 0: %s\nthe others: %s", failure, lane, repeats,
		uncertain, absent, summary(waitsOf(l.fates(t, lane, "before_"+failure))), summary(waitsOf(own)), summary(waitsOf(others)))
	if repeats > 0 && !e.settings.Repeat {
		t.Errorf("%s, %s: %d repeats", failure, lane, repeats)
	}
	if uncertain > len(own)/4 { // only what was in flight
		t.Errorf("%s, %s: %d items are uncertain, and partition 0 had %d", failure, lane, uncertain, len(own))
	}
	if waits := waitsOf(others); strings.HasPrefix(lane, "single") && waits[len(waits)/2] > time.Second {
		t.Errorf("%s, %s: the other partitions: %s", failure, lane, summary(waits))
	}
}

func failedChecks(t *testing.T, e *Exporter) []exporter.Finding {
	return slices.DeleteFunc(e.Check(t.Context()), func(f exporter.Finding) bool { return f.Severity != exporter.Error })
}

func awaitFailedCheck(t *testing.T, e *Exporter, want string) {
	t.Helper()
	pgtest.Eventually(t, time.Minute, func() error {
		found := failedChecks(t, e)
		if len(found) != 1 || !strings.Contains(found[0].What, want) {
			return fmt.Errorf("got %+v, want %q", found, want)
		}
		return nil
	})
}

func (c apache) awaitHealthy(t *testing.T, e *Exporter) {
	t.Helper()
	pgtest.Eventually(t, 2*time.Minute, func() bool { return len(failedChecks(t, e)) == 0 })
}

// electFirstReplicas gives each partition back to its first replica, and returns when all have it as their leader.
func (c apache) electFirstReplicas(t *testing.T) {
	t.Helper()
	admin := c.Client(t)
	pgtest.Eventually(t, 2*time.Minute, func() error {
		elected, err := kmsg.NewPtrElectLeadersRequest().RequestWith(t.Context(), admin)
		if err != nil {
			return err
		}
		for _, topic := range elected.Topics {
			for _, p := range topic.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil && err != kerr.ElectionNotNeeded {
					return err
				}
			}
		}
		return nil
	})
}
