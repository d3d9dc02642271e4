// Package audit has the checks that all relays share through weir.audits: the round through all items, which finds those
// that lack one of their two rows, and scans at which relays take turns. Other jobs keep their progress there too.
package audit

import (
	"context"
	"encoding/json"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/joblease"
)

// Scan is an audit that can't be made a page at a time. Its row of weir.audits says when the next one is due, and the
// relay that moves that time forward makes it. A Scan is for one goroutine.
type Scan struct {
	Kind string
	// After a scan, all relays rest a hundred times as long as it took: at least for Least, and at most for Most.
	Least, Most time.Duration
	// Idle is how long a relay doesn't ask for its turn while nothing changes.
	Idle time.Duration
	// First is how long a new database waits for its first scan.
	First time.Duration
	// Run returns the result that the row keeps as JSON.
	Run func(context.Context) (result any, err error)

	made, next time.Time
	changes    int64
	known      time.Time // when it last made a scan, or learnt of one
}

// auditShare: an audit reads for a hundredth of the time.
const auditShare = 100

// Try makes the scan if it is due, and this relay's turn. changes rises whenever there is something new to find.
func (s *Scan) Try(ctx context.Context, db fetch.Writer, now time.Time, changes int64) (made bool, err error) {
	if now.Before(s.next) || changes == s.changes && now.Sub(s.made) < s.Idle {
		return false, nil
	}
	if changes == s.changes && s.Idle > 0 && s.madeElsewhere(ctx, db, now) {
		return false, nil
	}
	s.next = now.Add(min(s.Least, time.Hour))
	longest := max(s.Most, time.Hour) + time.Minute
	task := joblease.Task{DB: db, Column: joblease.Scan, Key: s.Kind, Lease: time.Minute, Longest: longest, First: s.First}
	taken, err := task.Take(ctx, nil)
	if err != nil {
		return false, fetch.Wrap("audit "+s.Kind, err)
	}
	if !taken.Mine {
		s.next = now.Add(min(max(s.Least, s.Idle), taken.Wait))
		return false, nil
	}
	if err = s.Make(ctx, db); err == nil {
		s.made, s.changes = now, changes
		s.known = time.Now()
	}
	return err == nil, err
}

// madeElsewhere reports whether another relay has made a recent scan that this one didn't know of. It then counts as this
// relay's own, so that only one of them scans while nothing changes.
func (s *Scan) madeElsewhere(ctx context.Context, db fetch.Writer, now time.Time) bool {
	if s.known.IsZero() { // a relay that has just started may have other settings
		return false
	}
	unknownFor := time.Since(s.known)
	age, err := fetch.Value[time.Duration](ctx, db, "audit "+s.Kind, `SELECT now() - at FROM weir.audits WHERE kind = $1`, s.Kind)
	if err != nil || age < 0 || age >= min(unknownFor, s.Idle) {
		return false
	}
	const headStart = 5 * time.Second // so that the same relay makes the next one
	s.made = now.Add(headStart - age)
	s.known = time.Now()
	return true
}

// Make makes the scan now, whoever's turn it is.
func (s *Scan) Make(ctx context.Context, db fetch.Writer) error {
	began := time.Now()
	result, err := s.Run(ctx)
	took := time.Since(began)
	rest := min(max(s.Least, auditShare*took), s.Most)
	if s.next = time.Now().Add(rest); err == nil {
		err = saveAudit(ctx, db, s.Kind, &took, rest, result)
	}
	return fetch.Wrap("audit "+s.Kind, err)
}

// saveAuditSQL needs no fence: whichever relay writes last, the row is complete.
const saveAuditSQL = `
INSERT INTO weir.audits (kind, at, next_at, result)
SELECT $1, now() - $2 * interval '1 second', now() + $3 * interval '1 second', $4::text::json
  FROM set_config('synchronous_commit', 'off', true)
    ON CONFLICT (kind) DO UPDATE
   SET at = coalesce(excluded.at, audits.at), next_at = excluded.next_at, result = excluded.result`

// saveAudit keeps a result, and has all relays rest. took is nil unless an audit has ended.
func saveAudit(ctx context.Context, db fetch.Writer, kind string, took *time.Duration, rest time.Duration, result any) error {
	var seconds *float64
	if took != nil {
		seconds = new(took.Seconds())
	}
	text, err := json.Marshal(result)
	if err == nil {
		_, err = db.Exec(ctx, saveAuditSQL, kind, seconds, rest.Seconds(), string(text))
	}
	return err
}

// Remember keeps in weir.audits how far a job has come that all relays share, as JSON.
func Remember(ctx context.Context, db fetch.Writer, kind string, place any) error {
	return fetch.Wrap("record the progress of "+kind, saveAudit(ctx, db, kind, new(time.Duration), 0, place))
}

// Recall reads what Remember has kept. If there is nothing, place stays as it is.
func Recall(ctx context.Context, db fetch.Writer, kind string, place any) error {
	return fetch.Rows(ctx, db, "read the progress of "+kind,
		`SELECT coalesce((SELECT result FROM weir.audits WHERE kind = $1), '{}')`, kind).
		One(place)
}
