package bench

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
)

// noJob has the statements that name none.
const noJob = "counting, sending"

var jobComment = regexp.MustCompile(`-- job "(.*)"$`)

func jobOf(sql string) string {
	if found := jobComment.FindStringSubmatch(sql); found != nil {
		return found[1]
	}
	return noJob
}

// account notes what weir's processes cost Postgres and Stripe while do runs.
func (c *business) account(ctx context.Context, p *Phase, do func() error) error {
	if err := c.exec(ctx, `SELECT public.pg_stat_statements_reset()`); err != nil {
		return err
	}
	p.Jobs = map[string]*JobCost{}
	began := time.Now()
	reads := c.stripe.Reads()
	used := map[int]time.Duration{}
	if err := c.sample(ctx, &Phase{Jobs: map[string]*JobCost{}}, used); err != nil {
		return err
	}
	stop := script.Repeat(ctx, 0, 25*time.Millisecond, func() error { return c.sample(ctx, p, used) })
	err := errors.Join(do(), stop())
	p.Seconds = time.Since(began).Seconds()
	p.Requests = c.stripe.Reads() - reads
	return errors.Join(err, c.readStatements(ctx, p))
}

const backendsSQL = `
SELECT pid, backend_type = 'walsender', right(query, 80) FROM pg_stat_get_activity(NULL) WHERE usesysid = $1::text::regrole`

// sample gives the CPU time that each backend has used since the last sample to the job of its latest statement.
func (c *business) sample(ctx context.Context, p *Phase, used map[int]time.Duration) error {
	var pid int
	var streams bool
	var sql string
	return fetch.Rows(ctx, c.Pool, "list the backends", backendsSQL, companyRole).Each([]any{&pid, &streams, &sql}, func() error {
		name := jobOf(sql)
		if streams {
			name = "walsender"
		}
		if now, gone := process.ThreadCPU(pid); gone == nil {
			p.job(name).CPU += (now - used[pid]).Seconds()
			used[pid] = now
		}
		return nil
	})
}

const statementsSQL = `
SELECT query, calls, shared_blks_hit + shared_blks_read, total_exec_time / 1000, rows
  FROM public.pg_stat_statements
 WHERE userid = $1::text::regrole
 ORDER BY 3 DESC`

// readStatements adds up the pages. A statement that several jobs share counts for the first that has run it.
func (c *business) readStatements(ctx context.Context, p *Phase) error {
	var s Statement
	var returned int64
	return fetch.Rows(ctx, c.Pool, "read the statements", statementsSQL, companyRole).Each([]any{&s.Text, &s.Calls, &s.Pages, &s.Seconds, &returned}, func() error {
		s.Job = jobOf(s.Text)
		p.job(s.Job).Pages += s.Pages
		if strings.Contains(s.Text, "SELECT d.id, d.state, d.lease_token") { // the ledger's entries
			p.job(s.Job).Items += returned
		}
		if len(p.Heaviest) < 10 {
			s.Text = strings.Join(strings.Fields(s.Text), " ")
			s.Text = s.Text[:min(len(s.Text), 200)]
			p.Heaviest = append(p.Heaviest, s)
		}
		return nil
	})
}

// statementCPU returns the median CPU time of a statement, in seconds.
func (c *business) statementCPU(ctx context.Context, sql string) (float64, error) {
	db, err := c.Connect(ctx, map[string]string{"max_parallel_workers_per_gather": "0", "jit": "off"})
	if err != nil {
		return 0, err
	}
	defer db.Close(ctx)
	var times []float64
	var before time.Duration
	for range 21 {
		_, err := db.Exec(ctx, c.sized(sql))
		paused := wait.For(ctx, 20*time.Millisecond) // the kernel adds the time up when the backend sleeps
		now, unread := process.ThreadCPU(int(db.PgConn().PID()))
		if err := errors.Join(err, paused, unread); err != nil {
			return 0, err
		}
		times = append(times, (now - before).Seconds())
		before = now
	}
	return median(times), nil
}
