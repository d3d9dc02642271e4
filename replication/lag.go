package replication

import (
	"time"

	"github.com/jackc/pglogrepl"
)

// The lag is the age of the oldest WAL position that the stream hasn't received yet. Most positions have no timestamp
// in the WAL, so the stream keeps samples of where the WAL ended at known times.

// LSN is a position in the write-ahead log: an unsigned 64-bit byte offset, printed as X/X.
type LSN = pglogrepl.LSN

// walSample says that the WAL had reached the position end at the time at.
type walSample struct {
	end LSN
	at  time.Time
}

// A server flushes whole WAL pages in the background, so the flushed WAL may end in the middle of a record. No stream
// can reach such a position until more is flushed, which takes many seconds on a quiet server. So a sample at a page
// boundary counts as passed once the stream is within one record of it.
const (
	walPage       = 8192
	recordLongest = 4 * walPage // the longest ordinary record
)

func (m walSample) passed(received LSN) bool {
	return m.end <= received || m.end%walPage == 0 && m.end-received < recordLongest
}

// samplesPerLag thins out the samples: two of them are at least 1/256 of the lag apart. So even a lag of a month has
// only a few thousand samples.
const samplesPerLag = 256

// lag has what one stream knows about the age of its position.
//
// Invariant: samples ascend, and the stream has passed none of them.
type lag struct {
	received LSN
	samples  []walSample
	current  time.Time // everything written before this has been received
	commit   time.Time // of the transaction that is being received; zero if there is none

	// The WAL from resumed to began was written before the stream started, so it has no samples, only the times of its
	// commits. Between those, it is assumed to have been written at an even rate. resumed.at is zero if that time is
	// unknown.
	resumed, began walSample
}

func newLag(resumed, began walSample) lag {
	l := lag{received: resumed.end, resumed: resumed, began: began}
	l.add(began)
	return l
}

func (l *lag) add(m walSample) {
	if m.passed(l.received) {
		l.reach(m.at)
		return
	}
	if n := len(l.samples); n > 0 {
		first := l.samples[0]
		last := l.samples[n-1]
		if m.end <= last.end || m.at.Sub(last.at) < m.at.Sub(first.at)/samplesPerLag {
			return
		}
	}
	l.samples = append(l.samples, m)
}

func (l *lag) reach(at time.Time) {
	if at.After(l.current) {
		l.current = at
	}
}

// advance records the stream's position, and the commit time of its open transaction, if it has one.
func (l *lag) advance(received LSN, commit time.Time) {
	if !l.commit.IsZero() && commit.IsZero() {
		l.reach(l.commit)
		l.resumed = walSample{end: received, at: l.commit}
	}
	l.received = received
	l.commit = commit
	for len(l.samples) > 0 && l.samples[0].passed(received) {
		l.reach(l.samples[0].at)
		l.samples = l.samples[1:]
	}
}

// at returns the lag at now.
func (l *lag) at(now time.Time) time.Duration {
	written := now
	if len(l.samples) > 0 {
		written = l.samples[0].at
	}
	switch {
	case !l.commit.IsZero():
		if l.commit.Before(written) {
			written = l.commit
		}
	case !l.began.passed(l.received) && !l.resumed.at.IsZero() && l.resumed.at.Before(written):
		left := float64(l.began.end-l.received) / float64(l.began.end-l.resumed.end)
		written = l.began.at.Add(-time.Duration(left * float64(l.began.at.Sub(l.resumed.at))))
	}
	return max(0, now.Sub(written))
}
