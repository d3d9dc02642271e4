package periods_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/internal/billing/frommetronome"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

// stoppable is a learner for two databases, whose relay can be stopped while it asks the provider.
type stoppable struct {
	learner  *periods.Learner
	db       *pgtest.DB
	provider *sandbox.Sandbox
	stop     atomic.Pointer[context.CancelFunc] // the provider calls it at its next request
}

func newStoppable(t *testing.T) *stoppable {
	s := &stoppable{db: pgtest.Migrated(t), provider: sandbox.New(sandbox.Config{})}
	s.provider.AddMetric(sandbox.Summing("seats"))
	s.provider.AddCustomer(sandbox.Customer{Aliases: []string{"acme"}})
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('t1', 'billing', 'acme')`)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if stop := s.stop.Swap(nil); stop != nil {
			(*stop)()
		}
		s.provider.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)

	settings := metronome.Defaults()
	settings.URL = server.URL
	settings.Mode = "live"
	settings.Token = exporter.NewSecret(sandbox.Token)
	lane := ok(metronome.NewFor(*settings, []metronome.Use{{Name: "seats", Aggregate: "max", Event: "seats"}}))
	first := pgtest.Open(t, s.db.URL(), machine.SessionParameters())
	other := pgtest.Open(t, pgtest.Migrated(t).URL(), machine.SessionParameters())
	s.learner = &periods.Learner{
		DB: first,
		Databases: []periods.Database{
			{Label: "eu", DB: first, Check: first.Ping},
			{Label: "us", DB: other, Check: other.Ping},
		},
		Lane:      "billing",
		Meters:    []periods.Meter{{Name: "seats", Event: "seats", Periodic: true, NeedsCustomer: true}},
		Schedules: frommetronome.Of(lane).Schedules(),
		Allowance: &plenty{left: 8000},
		Interval:  15 * time.Minute,
		Logger:    slog.New(slog.DiscardHandler),
	}
	return s
}

// round makes a round if one is due, and returns the stored state.
func (s *stoppable) round(t *testing.T) periods.State {
	ok(s.learner.RunIfDue(t.Context()))
	return ok(periods.States(t.Context(), relaytest.Pool(t, s.db)))[0]
}

// stoppedRound begins a round, stops it at its first request, and returns the stored state.
func (s *stoppable) stoppedRound(t *testing.T) periods.State {
	t.Helper()
	s.db.Exec(t, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/billing'`)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	s.stop.Store(&stop)
	ok(s.learner.RunIfDue(ctx))
	if ctx.Err() == nil {
		t.Fatal("the round has sent no request")
	}
	return ok(periods.States(t.Context(), relaytest.Pool(t, s.db)))[0]
}

// A deploy stops one relay after the other. That raises no problem, and the next relay makes the round at once.
func TestStoppedRoundIsNoFailure(t *testing.T) {
	s := newStoppable(t)
	for range 2 {
		if state := s.stoppedRound(t); state.Error != "" || state.Behind != nil {
			t.Errorf("a stop has left the error %q, and these databases behind: %q", state.Error, state.Behind)
		}
	}
	if state := s.round(t); state.Listed.IsZero() || !state.Failing.IsZero() {
		t.Errorf("the next relay hasn't made the round: %+v", state)
	}
}

func TestStoppedRoundKeepsTheKnownProblem(t *testing.T) {
	for _, status := range []int{http.StatusForbidden, http.StatusBadRequest} {
		s := newStoppable(t)
		s.provider.Refuse(status, sandbox.ListContracts)
		before := s.round(t)
		if before.Denied == "" && before.Error == "" {
			t.Fatalf("status %d is no problem: %+v", status, before)
		}
		if after := s.stoppedRound(t); after.Denied != before.Denied || after.Error != before.Error {
			t.Errorf("after status %d, a stop has changed %+v to %+v", status, before, after)
		}
	}
}

func TestRoundsThatAreAlwaysStoppedFail(t *testing.T) {
	s := newStoppable(t)
	s.stoppedRound(t)
	s.db.Exec(t, `
		UPDATE weir.audits
		   SET result = (result::jsonb || jsonb_build_object('failing', (result ->> 'failing')::timestamptz - $1::interval))::json
		 WHERE kind = 'periods/billing'`, s.learner.Interval)
	state := s.stoppedRound(t)
	if !strings.Contains(state.Error, "being stopped") || state.Now.Sub(state.Failing) < s.learner.Interval {
		t.Errorf("want a failure since the first stop, got %+v", state)
	}
}
