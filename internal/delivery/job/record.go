package job

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

const (
	// patience is how long a job of the kind Overdue may fail before that is a problem.
	patience = 10 * time.Minute
	// harmsAfter is how long bills can do without a job: an invoice may close an hour after its period.
	harmsAfter = time.Hour
)

// Record is what a runner knows of a job in this process.
type Record struct {
	Name      string
	Succeeded time.Time     // when a run last did; zero if none has
	Took      time.Duration // all runs together
}

// streak is the failures of a job since its last success.
type streak struct {
	Failures int
	Since    time.Time
	Lasted   time.Duration // from the first to the latest
	Error    string
	Fix      string
}

// The streak of a Shared job is a row of weir.audits.
const (
	streakSQL = `(result ->> 'failures')::int, at, next_at - at, result ->> 'error', result ->> 'fix'`
	readSQL   = `SELECT ` + streakSQL + ` FROM weir.audits WHERE kind = 'job/' || $1`
	endSQL    = `DELETE FROM weir.audits WHERE kind = 'job/' || $1 RETURNING ` + streakSQL
	extendSQL = `
INSERT INTO weir.audits AS a (kind, at, next_at, result)
VALUES ('job/' || $1, now(), now(), json_build_object('failures', 1, 'error', $2::text, 'fix', $3::text))
    ON CONFLICT (kind) DO UPDATE
   SET next_at = now(),
       result = json_build_object('failures', (a.result ->> 'failures')::int + 1, 'error', $2::text, 'fix', $3::text)
RETURNING ` + streakSQL
)

// streakAfter returns a job's streak after a run that has ended with err. A failure doesn't count while the database is
// away: all jobs fail then, and the relay says why.
func (r *Runner) streakAfter(ctx context.Context, j *running, err error) (s streak) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	shared := j.Shared && r.DB != nil
	query := func(sql string, args ...any) error {
		j.asked = time.Now()
		return fetch.Rows(ctx, r.DB, "save the result of a background job", sql, args...).
			Each([]any{&s.Failures, &s.Since, &s.Lasted, &s.Error, &s.Fix}, func() error { return nil })
	}
	switch idle := errors.Is(err, ErrNotDue); {
	case idle && shared && (j.asked.IsZero() || j.streak.Failures > 0):
		if time.Since(j.asked) < retryAfter || query(readSQL, j.Name) != nil {
			return j.streak
		}
		return s
	case err == nil && shared:
		_ = query(endSQL, j.Name) // the next success tries again
		return streak{}
	case idle:
		return j.streak
	case err == nil:
		return streak{}
	case shared && query(extendSQL, j.Name, err.Error(), pgerr.Fix(err)) == nil:
		return s
	case r.DB != nil && query(`SELECT WHERE false`) != nil:
		return j.streak
	}
	since := cmp.Or(j.streak.Since, time.Now())
	return streak{
		Failures: j.streak.Failures + 1, Since: since, Lasted: time.Since(since), Error: err.Error(), Fix: pgerr.Fix(err),
	}
}

// Records returns those of the jobs that have a name.
func (r *Runner) Records() (all []Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, j := range r.jobs {
		if j.Name != "" {
			all = append(all, Record{Name: j.Name, Succeeded: j.succeeded, Took: j.took})
		}
	}
	return all
}

// Problems returns the jobs that go on failing, and those that bills wait for in vain. Only runs count, so a relay that
// has just started has none, nor one whose jobs aren't ready.
func (r *Runner) Problems() (all []problem.Case) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, j := range r.jobs {
		s := j.streak
		young := false
		switch {
		case j.Problem == nil:
			continue
		case j.Bills && !j.began.IsZero() && time.Since(j.began) > harmsAfter:
			s = streak{Since: j.began, Error: "a run hasn't ended for an hour", Fix: "look in pg_stat_activity for the " +
				"session that blocks the job, and end that session"}
		case s.Failures < 2 || j.Problem == Overdue && s.Lasted < patience:
			continue
		case j.Grace > 0:
			young = s.Failures == 2 || s.Lasted < j.Grace
		}
		fix := cmp.Or(s.Fix, "if this lasts, look up the error in the logs of the relay and of Postgres") + "; the relay tries again by itself"
		p := j.Problem.New(fix, "%s: %s", j.Failure, s.Error)
		if young {
			p.Set(problem.Warning)
		}
		p.Since = &s.Since
		p.Lane = j.Lane
		all = append(all, p)
	}
	return all
}
