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
	"github.com/weir-relay/weir/internal/delivery/unverified"
)

// The provider's stream accepts a batch without validating it, and may drop events afterwards. This file makes sure
// that dropped events are noticed, in two ways. The provider's error reports must be readable while the stream is in
// use. And when a single call is refused, similar items that were streamed just before are recorded for reconciliation.

const (
	// noteStreamingEvery is how often a lane records in the database that it uses the stream, so that the provider's
	// error reports get polled.
	noteStreamingEvery = time.Hour
	// checkReportsEvery is how often the lane looks up whether the provider has denied any relay the error reports.
	checkReportsEvery = 5 * time.Second
	// refusedReportsPause is how long the lane waits before it requests the error reports again after a refusal.
	// Providers allow few read requests.
	refusedReportsPause = 3 * time.Minute
)

// reportsAccess says whether the provider's error reports can be read. Until they can, claims route no new items to the
// stream. Items that may have reached the stream already are still sent there.
type reportsAccess struct {
	works     bool
	failure   string
	notBefore time.Time // earliest time for the next try
}

// reportsRead is the result of exporter.Overflow.ReadReports.
type reportsRead struct {
	refused bool
	err     error
}

// readReports tests whether the error reports can be read. It makes no request and returns nil if they are known to be
// readable, or if the last try failed too recently.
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

// noteReports records the result of readReports, in memory and in the database. It only matters while the overflow is
// open.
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
		access.notBefore = time.Now().Add(checkReportsEvery)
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

// maintainReportsAccess runs after each batch. At intervals, it records that the stream is in use, and looks up whether
// the provider has since denied access to the error reports. If that fails, it tries again after a later batch.
func (o *overflow) maintainReportsAccess(ctx context.Context) {
	if time.Since(o.reportsChecked.get()) < checkReportsEvery {
		return
	}
	o.reportsChecked.set(time.Now())
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout.Check)
	defer cancel()
	db, lane := o.sender.config.Pool, o.sender.name
	if time.Since(o.useRecorded.get()) >= noteStreamingEvery {
		if err := audit.NoteStreaming(ctx, db, lane); err != nil {
			o.sender.log.Debug("the use of the stream isn't recorded", "error", err)
			o.reportsChecked.set(time.Time{})
			return
		}
		o.useRecorded.set(time.Now())
	}
	if refused, _ := audit.ReportsRefused(ctx, db, lane); refused {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.reports.works = false
	}
}

// recordingLapses returns the job that records which items the stream may have dropped. A lapse is a period, just
// before a refused single call, in which the stream may have dropped items silently: see exporter.Lapse. The job
// records each lapse repeatedly, at growing intervals, since some of its batches may still be in flight or unsaved.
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

// lapsePause is the least time between two passes over the same lapse.
const lapsePause = 250 * time.Millisecond

// lapse is an exporter.Lapse whose items may not all be recorded yet.
type lapse struct {
	exporter.Lapse
	found, next time.Time
}

// record records a lapse's items if it is time to, and reports whether the lapse can have no further items.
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
		items, err := unverified.Record(ctx, o.sender.config.Pool, o.sender.name, unverified.Lapse(l.Lapse), savedWithin)
		if err != nil {
			o.sender.log.Debug("the items that the stream may have dropped aren't recorded yet", "error", err)
			return false
		}
		if items > 0 {
			o.sender.log.Warn("the provider's stream may have dropped items; weir will check them against the provider's sums",
				"meter", l.Names[0], "items", items, "cause", l.Cause.Code)
		}
	}
	return now.Sub(l.Until) > savedWithin
}
