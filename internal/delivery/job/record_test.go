package job

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// verdicts returns the level of each problem, with the job's own words and error. A hang has no error, and is known by
// where its advice points.
func verdicts(r *Runner) (all string) {
	for _, p := range r.Problems() {
		failure, cause, _ := strings.Cut(p.Text, ": ")
		if strings.Contains(p.Fix, "pg_stat_activity") {
			cause = "hangs"
		}
		all += p.Verdict() + " " + failure + ": " + cause
	}
	return all
}

// A job that fails warns after ten minutes. If bills depend on it, it fails doctor after an hour, as does one that hangs.
func TestOverdueJob(t *testing.T) {
	fails := func(context.Context) error { return errors.New("broken") }
	hangs := Infallible(func(ctx context.Context) { <-ctx.Done() })
	runs := 0
	rests := func(ctx context.Context) error {
		runs++
		if runs%2 == 0 {
			return ErrNotDue
		}
		return fails(ctx)
	}
	for name, tt := range map[string]struct {
		job  Job
		want string // after 5, 15 and 65 minutes
	}{
		"fails":          {Job{Run: fails}, ",fail it: broken,fail it: broken"},
		"has time":       {Job{Run: fails, Grace: time.Hour}, ",warn it: broken,fail it: broken"},
		"hangs":          {Job{Run: hangs, Bills: true}, ",,fail it: hangs"},
		"fails when due": {Job{Run: rests}, ",fail it: broken,fail it: broken"},
		"reports itself": {Job{Run: func(ctx context.Context) error { return Reported(fails(ctx)) }, Bills: true}, ",,"},
		"isn't ready":    {Job{Run: fails, Bills: true, Ready: func() bool { return false }}, ",,"},
		"isn't due":      {Job{Run: func(context.Context) error { return ErrNotDue }, Bills: true}, ",,"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &Runner{}
			j := tt.job
			j.Name = name
			j.Failure = "it"
			j.Problem = Overdue
			j.Every = time.Minute
			go Run(r.Adopt(t.Context()), slog.New(slog.DiscardHandler), j)
			var got []string
			for _, minutes := range []time.Duration{5, 10, 50} {
				<-time.After(minutes * time.Minute)
				got = append(got, verdicts(r))
			}
			if strings.Join(got, ",") != tt.want || !r.Records()[0].Succeeded.IsZero() {
				t.Errorf("%s: got %q and %v, want %q and no success", name, got, r.Records(), tt.want)
			}
		})
	}
}

// The failures of a job that relays take turns at outlast a turn and a restart, and end with any relay's success.
func TestSharedJob(t *testing.T) {
	db := pgtest.Migrated(t)
	relay := func() (*Runner, func(result error, want string)) {
		j := &running{Name: "round", Failure: "it", Problem: Overdue, Grace: time.Hour, Shared: true, log: slog.New(slog.DiscardHandler)}
		r := &Runner{DB: relaytest.Pool(t, db), jobs: []*running{j}}
		return r, func(result error, want string) {
			t.Helper()
			j.Run = func(context.Context) error { return result }
			if !j.asked.IsZero() {
				j.asked = j.asked.Add(-retryAfter)
			}
			r.run(t.Context(), j)
			if got := verdicts(r); got != want {
				t.Errorf("after %v: got %q, want %q", result, got, want)
			}
		}
	}
	_, a := relay()
	second, b := relay()
	a(errors.New("first"), "")
	db.Exec(t, `UPDATE weir.audits SET at = at - interval '2 hours'`)
	b(ErrNotDue, "")
	b(errors.New("second"), "warn it: second")
	a(errors.New("third"), "fail it: third")
	a(ErrNotDue, "fail it: third")
	_, restarted := relay()
	restarted(ErrNotDue, "fail it: third")
	b(nil, "")
	a(ErrNotDue, "")
	if r := second.Records()[0]; r.Succeeded.IsZero() {
		t.Errorf("no success in %+v", r)
	}

	away := pgtest.Open(t, db.URL(), nil)
	away.Close()
	second.DB = away
	b(errors.New("away"), "")
	if n := second.jobs[0].streak.Failures; n != 0 {
		t.Errorf("%d failures were counted while the database was away", n)
	}
}
