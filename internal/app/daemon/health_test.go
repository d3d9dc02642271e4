package daemon

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
)

func TestOnlyASuccessfulCheckEndsAProblem(t *testing.T) {
	found := []problem.Case{payers.ViewFails.New("", "")}
	w := &healthWatch{log: &problemLog{log: slog.New(slog.DiscardHandler), history: &logHistory{}}}
	for _, step := range []struct {
		name     string
		overview admin.Overview
		err      error
		want     string
	}{
		{name: "found", overview: admin.Overview{Needs: found, Safety: &monitor.Safety{Problems: found}}, want: "payers.view"},
		{name: "nothing can be read", err: io.EOF, want: "payers.view unchecked.failed"},
		{name: "a part can't be read", overview: admin.Overview{SafetyErr: io.EOF}, want: "unchecked.failed payers.view"},
		{name: "the inspection is overdue", overview: admin.Overview{Safety: &monitor.Safety{}}, want: "payers.view"},
		{name: "fixed", overview: admin.Overview{Safety: &monitor.Safety{Problems: []problem.Case{}}}},
	} {
		step.overview.Flow = &admin.Flow{}
		w.read = func(context.Context) (*admin.Overview, error) { return &step.overview, step.err }
		err := w.look(t.Context())
		var codes []string
		for _, p := range w.open.get() {
			codes = append(codes, p.Code)
		}
		if got := strings.Join(codes, " "); got != step.want || err != step.err {
			t.Errorf("%s: got %q, %v; want %q", step.name, got, err, step.want)
		}
	}
}

func TestProblemsAreUncheckedUntilALookWorks(t *testing.T) {
	w := &healthWatch{log: &problemLog{log: slog.New(slog.DiscardHandler), history: &logHistory{}}}
	for _, failure := range []error{io.EOF, nil} {
		w.read = func(context.Context) (*admin.Overview, error) {
			return &admin.Overview{Flow: &admin.Flow{}}, failure
		}
		if err := w.look(t.Context()); w.checked.Load() != (failure == nil) {
			t.Errorf("checked is %t after %v", w.checked.Load(), err)
		}
	}
}

// The gauge must not keep what an inspection had found before the last change, while all other outputs have the next one.
func TestLooksGoOnBrieflyAfterTheLastChange(t *testing.T) {
	w := &healthWatch{log: &problemLog{log: slog.New(slog.DiscardHandler), history: &logHistory{}}}
	w.changes = func() int64 { return 1 }
	looks := 0
	w.read = func(context.Context) (*admin.Overview, error) {
		looks++
		return &admin.Overview{Flow: &admin.Flow{}}, nil
	}
	for range 10 {
		_ = w.job(nil, nil).Run(t.Context())
	}
	if looks != 3 {
		t.Errorf("%d looks, want one for the change and two after it", looks)
	}
}

// A relay that may not read the overview still pages for what its own status shows, unless Postgres is down.
func TestRefusedReadsPage(t *testing.T) {
	w := &healthWatch{log: &problemLog{log: slog.New(slog.DiscardHandler), history: &logHistory{}}}
	w.read = func(context.Context) (*admin.Overview, error) { return nil, &pgconn.PgError{Code: "42501"} }
	if err := w.look(t.Context()); err == nil {
		t.Fatal("the look has worked")
	}
	status := relay.Status{Lanes: []relay.LaneStatus{{Name: "eu", HaltedBy: 7}}}
	for _, reachable := range []bool{true, false} {
		w.own = func() (relay.Status, bool) { return status, reachable }
		found := w.problems()
		if !found[0].Fails() || slices.ContainsFunc(found, problem.Case.Pages) != reachable {
			t.Errorf("reachable is %t: got %+v", reachable, found)
		}
	}
}
