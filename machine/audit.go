package machine

import (
	"context"
	"encoding/json"
	"time"
)

// Incomplete counts the items that lack one of their two rows: see Mismatch.
type Incomplete struct {
	Unstaged int `json:"unstaged"`
	Orphaned int `json:"orphaned"`
}

// itemAudit is the result of kind items in weir.audits. All relays continue the same round through all items.
type itemAudit struct {
	// Incomplete rises as soon as a round finds more, and falls when a round ends.
	Incomplete
	Newest int64      `json:"newest"` // the highest id when the last complete round began
	Round  auditRound `json:"round,omitzero"`
}

// auditRound is a round that hasn't ended.
type auditRound struct {
	Incomplete
	Began  time.Time `json:"began"`
	Newest int64     `json:"newest"`
	After  int64     `json:"after"` // the id after which the next page begins
}

const (
	// auditShare: an audit reads for a hundredth of the time.
	auditShare = 100
	// auditWithin is the age from which the audit of an idle database hurries. Readers trust a result for 26 hours.
	auditWithin = 24 * time.Hour
	// auditSameFor is how long an unchanged result isn't written again.
	auditSameFor = 10 * time.Minute
)

// readAuditSQL ignores a next_at beyond the caller's own rest: the clock was set back, or an older relay wrote it.
const readAuditSQL = `
SELECT now(), (SELECT coalesce(max(id), 0) FROM weir.outbox), coalesce(a.result, '{}'), a.at,
       coalesce(a.next_at > now() AND a.next_at <= now() + $1 * interval '1 second', false)
  FROM (VALUES ('items')) AS k (kind)
  LEFT JOIN weir.audits a ON a.kind = k.kind`

// saveAuditSQL needs no fence: whichever relay writes last, position and counts belong together.
const saveAuditSQL = `
INSERT INTO weir.audits (kind, at, next_at, result)
SELECT 'items', $1, now() + $2 * interval '1 second', $3::text::json
  FROM set_config('synchronous_commit', 'off', true)
    ON CONFLICT (kind) DO UPDATE
   SET at = excluded.at, next_at = excluded.next_at, result = excluded.result`

// Audit continues the comparison of all items, unless a relay has done so within rest, and returns what is known.
//
// It compares one page, so an idle database costs the same at any size. If there are new items, incomplete ones, or no
// recent result, it goes on for a hundredth of rest.
func (s *Store) Audit(ctx context.Context, rest time.Duration) (Incomplete, error) {
	return s.audit(ctx, rest, ComparePage, rest/auditShare)
}

func (s *Store) audit(ctx context.Context, rest time.Duration, page int, most time.Duration) (Incomplete, error) {
	const step = "audit the items"
	var a itemAudit
	var now time.Time
	var at *time.Time // when the last complete round began
	var newest int64
	var resting bool
	rows, err := s.db.Query(ctx, readAuditSQL, toSeconds(rest))
	if err := One(step, rows, err, &now, &newest, &a, &at, &resting); err != nil || resting {
		return a.Incomplete, err
	}
	was, recent := a, at != nil && now.Sub(*at).Abs() < auditSameFor
	hurry := newest != a.Newest || a.Incomplete != Incomplete{} || at == nil || now.Sub(*at) > auditWithin
	if a.Round.After == 0 {
		a.Round = auditRound{Began: now, Newest: newest}
	}
	for r, until := &a.Round, time.Now().Add(most); ; {
		found, next, err := s.Compare(ctx, r.After, page)
		if err != nil {
			return a.Incomplete, err
		}
		r.After, r.Unstaged, r.Orphaned = next, r.Unstaged+len(found.Unstaged), r.Orphaned+len(found.Orphaned)
		a.Unstaged, a.Orphaned = max(a.Unstaged, r.Unstaged), max(a.Orphaned, r.Orphaned)
		if next == 0 {
			at = new(r.Began)
			a = itemAudit{Incomplete: r.Incomplete, Newest: r.Newest}
		}
		if next == 0 || !hurry || time.Now().After(until) {
			break
		}
	}
	if a == was && recent {
		return a.Incomplete, nil
	}
	text, err := json.Marshal(a)
	if err == nil {
		_, err = s.db.Exec(ctx, saveAuditSQL, at, toSeconds(rest), string(text))
	}
	return a.Incomplete, Wrap(step, err)
}
