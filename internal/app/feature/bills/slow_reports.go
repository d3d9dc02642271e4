package bills

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/units"
)

// A report takes as long as its customer has items that aren't packed, which can be minutes. So the console first tries
// to read it within a page's limits. If that times out, a job reads it without them, and the page shows the outline until
// the job has ended. A download waits for the job.

const (
	// reportJobs begins the names of those jobs.
	reportJobs = "report "
	// mostReportJobs leaves the other jobs to previews and actions.
	mostReportJobs = web.MaxJobs / 2

	// These divide Jobs.Brief, in percent. With the default query_timeout, they are 1.1 and 0.7 of 2 seconds.
	firstTryShare = 55
	outlineShare  = 35
)

// reading is a report that is read, or being read.
type reading struct {
	report *explain.Report // nil until it is read
	job    *web.Job        // that reads it; nil if it is read, or has to wait for the jobs of other customers
}

// first returns the console whose connections and jobs serve the reports: its own, or that of the first database.
func (c *site) first() *web.Site {
	if c.Read == nil {
		return c.Databases[0]
	}
	return c.Site
}

// readReport returns the report for a query if that is quick, or if a job has just read it. Otherwise it starts a job.
func (c *site) readReport(r *http.Request, q explain.Query) (reading, error) {
	name := fmt.Sprintf("%s%#v", reportJobs, q)
	j := c.first().Jobs.Find(name)
	switch {
	case j != nil && j.Running():
		return reading{job: j}, nil
	case j != nil && isRecent(j):
		report, _ := j.Result.(*explain.Report)
		return reading{report: report}, j.Err
	case !web.IsLive(r):
		ctx, cancel := context.WithTimeout(r.Context(), c.Jobs.Brief*firstTryShare/100)
		defer cancel()
		report, err := admin.Explain(ctx, c.first().Read.All, c.Patience()/2, q)
		timedOut := ctx.Err() != nil || explain.IsTimeout(err) || err == nil && report.TimedOut()
		if !timedOut || r.Context().Err() != nil {
			return reading{report: report}, err
		}
	}
	return reading{job: c.startReport(name, q)}, nil
}

// isRecent reports whether a job that has ended may still answer. The longer it took, the longer it does.
func isRecent(j *web.Job) bool {
	const leastKept = 10 * time.Second // a page without JavaScript loads itself again after 5
	kept := leastKept
	if j.Err == nil {
		kept = min(max(10*j.Ended.Sub(j.Began), leastKept), web.KeepJobs)
	}
	return time.Since(j.Ended) < kept
}

// startReport starts the job that reads a report. It returns nil if there is no room for one.
func (c *site) startReport(name string, q explain.Query) *web.Job {
	one := c.first()
	if one.Jobs.CountRunning(reportJobs) >= mostReportJobs {
		return nil
	}
	j, _ := one.Start(name, func(ctx context.Context, j *web.Job) (any, error) { // its only error is the lack of room
		ctx, cancel := context.WithTimeout(ctx, explain.ItemsPatience)
		defer cancel()
		report, err := admin.Explain(ctx, one.Act.All, c.Patience()/2, q)
		if err != nil {
			return nil, err
		}
		report.Notes = append(report.Notes, fmt.Sprintf(
			"These figures are as of %s, since they took a while to read. Later changes may be missing.",
			units.Time(j.Began)))
		return report, nil
	})
	return j
}

// await returns the report once it is read.
func (r reading) await(ctx context.Context) (*explain.Report, error) {
	switch {
	case r.report != nil:
		return r.report, nil
	case r.job == nil:
		return nil, web.ErrBusy
	}
	select {
	case <-r.job.Done:
		report, _ := r.job.Result.(*explain.Report)
		return report, r.job.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// awaitedReport is what a customer's page shows until its report is read.
type awaitedReport struct {
	*explain.Outline           // nil if even that takes too long
	Since            time.Time // when the job began; zero if it has to wait for those of other customers
}

// outline returns what is known of a report in the rest of a page's time.
func (c *site) outline(ctx context.Context, q explain.Query, j *web.Job) *awaitedReport {
	a := &awaitedReport{}
	if j != nil {
		a.Since = j.Began
	}
	limit := c.Jobs.Brief * outlineShare / 100
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	a.Outline, _ = admin.Outline(ctx, c.first().Read.All, limit*2/3, q) // the job will have the error, if it lasts
	return a
}
