package daemon

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/relay"
)

// repaired is a broker that has an error in its first two checks.
type repaired struct {
	exporter.Func
	checks int
}

func (*repaired) Stores() {}

func (r *repaired) Check(context.Context) []exporter.Finding {
	found := []exporter.Finding{{Severity: exporter.Warning, What: "one replica", Fix: "add two"}}
	if r.checks++; r.checks <= 2 {
		found = append(found, exporter.Finding{What: "compacted", Fix: "don't"})
	}
	return found
}

// A finding is logged once. An error is a problem until a check misses it, and that check comes soon.
func TestBrokersAreWatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		e := &repaired{}
		all := newBrokers([]relay.LaneConfig{{Name: "events", Exporter: e}, {Name: "plain", Exporter: e.Func}}, slog.New(slog.NewTextHandler(&log, nil)))
		ctx, cancel := context.WithCancel(t.Context())
		var watching sync.WaitGroup
		watching.Go(func() { job.Run(ctx, slog.Default(), all.jobs()...) })
		synctest.Wait()
		if got := all.problems(); len(got) != 1 || !got[0].Is(accounts.Broker) || got[0].Lane != "events" ||
			!strings.Contains(got[0].Text, "compacted") {
			t.Errorf("at the start: got %+v", got)
		}
		<-time.After(90 * time.Minute)
		cancel()
		watching.Wait()
		if got := all.problems(); len(got) != 0 || e.checks != 4 {
			t.Errorf("after %d checks: got %+v", e.checks, got)
		}
		if got := log.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "level=ERROR msg=compacted lane=events") {
			t.Errorf("logged:\n%s", got)
		}
	})
}
