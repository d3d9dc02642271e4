package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/internal/delivery/unvouched"
)

// The stream accepts anything. This file sees to it that what it drops comes to light: by the provider's error reports,
// and by the refusals of single calls.

const (
	// noteStreamingEvery is how often a lane that overflows records that, so that error reports are read.
	noteStreamingEvery = time.Hour
	// heedReportsEvery is how often it looks whether any relay was refused them.
	heedReportsEvery = 5 * time.Second
	// refusedReportsPause is the pause before it asks for them again after a refusal. Providers allot few reads.
	refusedReportsPause = 3 * time.Minute
)

// reportsAccess says whether the provider's error reports can be read. Until they can, claims give the stream nothing. Items
// that it may have already still go there.
type reportsAccess struct {
	works     bool
	failure   string
	notBefore time.Time // the next try
}

// reportsRead is the result of exporter.Overflow.ReadReports.
type reportsRead struct {
	refused bool
	err     error
}

// readReports tries to read the error reports. It returns nil if that has worked before, or has just failed.
func (o *overflow) readReports(ctx context.Context) *reportsRead {
	o.mu.Lock()
	access := o.reports
	o.mu.Unlock()
	if access.works || time.Now().Before(access.notBefore) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	refused, err := o.stream.ReadReports(ctx)
	return &reportsRead{refused: refused, err: err}
}

// noteReports records the result of readReports. It only matters for a stream that is open.
func (o *overflow) noteReports(ctx context.Context, read *reportsRead) {
	if read == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	db, lane := o.sender.config.Pool, o.sender.name
	var access reportsAccess
	var noting error
	if read.err == nil {
		access.works = true
		noting = audit.NoteReportsRead(ctx, db, lane)
	} else {
		access.failure = "its error reports can't be read: " + o.sender.failedCheck(read.err).Detail
		access.notBefore = time.Now().Add(heedReportsEvery)
	}
	if read.refused {
		access.notBefore = time.Now().Add(refusedReportsPause)
		noting = audit.NoteReportsRefused(ctx, db, lane, false)
	}
	if err := errors.Join(read.err, noting); err != nil {
		o.sender.log.Debug("the provider's error reports weren't read", "error", err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reports = access
	o.sender.flow.Free()
}

// keepReportsRead follows each batch. Now and then it records that the stream is in use, and looks whether the reports were
// refused since. If that fails, a later batch tries again.
func (o *overflow) keepReportsRead(ctx context.Context) {
	if time.Since(o.heeded.get()) < heedReportsEvery {
		return
	}
	o.heeded.set(time.Now())
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout.Check)
	defer cancel()
	db, lane := o.sender.config.Pool, o.sender.name
	if time.Since(o.noted.get()) >= noteStreamingEvery {
		if err := audit.NoteStreaming(ctx, db, lane); err != nil {
			o.sender.log.Debug("the use of the stream isn't recorded", "error", err)
			o.heeded.set(time.Time{})
			return
		}
		o.noted.set(time.Now())
	}
	if refused, _ := audit.ReportsRefused(ctx, db, lane); refused {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.reports.works = false
	}
}

// recordingLapses returns the job that records which items the stream may have dropped. It repeats that for each lapse at
// growing intervals, since batches may have been in flight.
func (o *overflow) recordingLapses() job.Job {
	var open []*lapse
	return job.Paced(job.Job{First: job.Never, Wake: o.stream.Lapsed(), Least: lapsePause}, func(ctx context.Context) time.Duration {
		for _, l := range o.stream.Lapses() {
			open = append(open, &lapse{Lapse: l, found: time.Now()})
		}
		open = slices.DeleteFunc(open, func(l *lapse) bool { return o.record(ctx, l) })
		if len(open) == 0 {
			return job.Never
		}
		return lapsePause
	})
}

// lapsePause is the least time between two records of a lapse.
const lapsePause = 250 * time.Millisecond

// lapse is a lapse whose items may not all be recorded yet.
type lapse struct {
	exporter.Lapse
	found, next time.Time
}

// record records a lapse's items if it is time to, and reports whether no further ones can follow.
func (o *overflow) record(ctx context.Context, l *lapse) (complete bool) {
	now := time.Now()
	if now.Before(l.next) {
		return false
	}
	l.next = now.Add(min(now.Sub(l.found), time.Minute))
	savedWithin := o.sender.store.Policy().Lease
	if o.answered.get().After(l.From) {
		ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
		defer cancel()
		items, err := unvouched.Record(ctx, o.sender.config.Pool, o.sender.name, unvouched.Lapse(l.Lapse), savedWithin)
		if err != nil {
			o.sender.log.Debug("the items that the stream may have dropped aren't recorded yet", "error", err)
			return false
		}
		if items > 0 {
			o.sender.log.Warn("the provider's stream may have dropped items; its sums will tell",
				"meter", l.Names[0], "items", items, "cause", l.Cause.Code)
		}
	}
	return now.Sub(l.Until) > savedWithin
}
