package audit

import (
	"cmp"
	"context"
	"reflect"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Incomplete counts the items that lack one of their two rows: see Mismatch.
type Incomplete struct {
	Unstaged int `json:"unstaged"`
	Orphaned int `json:"orphaned"`
}

// Audited is what a round through all items has found.
type Audited struct {
	Incomplete
	// Counts is nil unless the round has counted. Each item counts once, in the state that it had when its page was read.
	Counts machine.Counts `json:"counts,omitzero"`
	// Age is how long ago the round of Counts began, or 0 if no item has been enqueued or accepted since.
	Age time.Duration `json:"-"`
}

// itemAudit is the result of kind items in weir.audits. All relays continue the same round through all items.
type itemAudit struct {
	// Audited is of the last complete round, but Incomplete rises as soon as the next one finds more.
	Audited
	latest            // when the last complete round began
	Round  auditRound `json:"round,omitzero"`
	// Fresh is the id up to which new items were compared, ahead of the round.
	Fresh int64 `json:"fresh,omitempty"`
}

// latest tells whether items have moved.
type latest struct {
	Newest   int64 `json:"newest"`             // the highest id
	Accepted int64 `json:"accepted,omitempty"` // the latest unconfirmed acceptance, in Unix microseconds
}

// auditRound is a round that hasn't ended.
type auditRound struct {
	Audited
	latest
	Began time.Time `json:"began"`
	After int64     `json:"after"` // the id after which the next page begins
}

// auditSameFor is how long an unchanged result isn't written again.
const auditSameFor = 10 * time.Minute

// Once a table has had manyIDs, rounds without a reason to hurry begin at least roundsApart. Retention may leave few
// items, but beside an old snapshot each round reads the removed ones too.
const (
	manyIDs     = 10 * ComparePage
	roundsApart = 10 * time.Minute
)

// readAuditSQL ignores a next_at beyond the caller's own rest: the clock was set back, or another relay rests longer.
// Unlike a Scan, it takes no turn, so that an idle relay writes nothing. Two relays at once only read a page twice.
const readAuditSQL = `
SELECT now(), coalesce((SELECT id FROM weir.outbox ORDER BY id DESC LIMIT 1), 0),
       coalesce((SELECT extract(epoch FROM accepted_at) * 1e6
                   FROM weir.deliveries
                  WHERE $2 AND accepted_at IS NOT NULL AND confirmed_at IS NULL
                  ORDER BY accepted_at DESC
                  LIMIT 1), 0)::bigint,
       coalesce(a.result, '{}'), a.at,
       coalesce(a.next_at > now() AND a.next_at <= now() + $1 * interval '1 second', false)
  FROM (VALUES ('items')) AS k (kind)
  LEFT JOIN weir.audits a ON a.kind = k.kind`

// Items continues the comparison of all items, unless a relay has done so within rest, and returns what is known. With
// count, it also counts them by lane and state.
//
// It reads the new items and one page of the others, so it costs the same at any size. While there are incomplete items,
// no round has ended, or the counts are out of date, it goes on for a hundredth of rest.
func Items(ctx context.Context, db fetch.Writer, rest time.Duration, count bool) (Audited, error) {
	return items(ctx, db, rest, count, ComparePage, rest/auditShare)
}

func items(ctx context.Context, db fetch.Writer, rest time.Duration, count bool, page int, most time.Duration) (Audited, error) {
	const step = "audit the items"
	var a itemAudit
	var now time.Time
	var at *time.Time // when the last complete round began
	var is latest
	var resting bool
	began := time.Now()
	rows := fetch.Rows(ctx, db, step, readAuditSQL, rest.Seconds(), count)
	if err := rows.One(&now, &is.Newest, &is.Accepted, &a, &at, &resting); err != nil {
		return a.Audited, err
	}
	if count && at != nil && is != a.latest {
		a.Age = max(0, now.Sub(*at))
	}
	if resting {
		return a.Audited, nil
	}
	was, r := a, &a.Round
	until := time.Now().Add(most)
	if a.Fresh = min(max(a.Fresh, a.Newest), is.Newest); at != nil {
		if err := auditNew(ctx, db, &a, is.Newest, page, until); err != nil {
			return a.Audited, err
		}
	}
	stale := (count || r.Counts != nil) && (is.Newest != a.Newest || a.Counts == nil) || count && is != a.latest
	hurry := stale || a.Incomplete != Incomplete{} || at == nil
	tooSoon := !hurry && r.After == 0 && is.Newest > manyIDs && now.Sub(*at).Abs() < roundsApart
	if !tooSoon && (r.After == 0 || count && r.Counts == nil) {
		if *r = (auditRound{Began: now, latest: is}); count {
			r.Counts = machine.Counts{}
		}
	}
	var took *time.Duration
	for more := !tooSoon; more; more = took == nil && hurry && time.Now().Before(until) {
		found, next, err := compare(ctx, db, r.After, page, r.Counts)
		if err != nil {
			return a.Audited, err
		}
		r.After, r.Unstaged, r.Orphaned = next, r.Unstaged+len(found.Unstaged), r.Orphaned+len(found.Orphaned)
		a.Unstaged, a.Orphaned = max(a.Unstaged, r.Unstaged), max(a.Orphaned, r.Orphaned)
		if next == 0 {
			took = new(now.Sub(r.Began) + time.Since(began))
			a = itemAudit{Audited: r.Audited, latest: r.latest, Fresh: is.Newest}
			if count && is != a.latest {
				a.Age = *took
			}
		}
	}
	if reflect.DeepEqual(a, was) && at != nil && now.Sub(*at).Abs() < auditSameFor {
		return a.Audited, nil
	}
	return a.Audited, fetch.Wrap(step, saveAudit(ctx, db, "items", took, rest, a))
}

// auditNew compares the items up to newest that no audit has seen, until a time. The round finds those that commit after
// items with higher ids.
func auditNew(ctx context.Context, db fetch.Writer, a *itemAudit, newest int64, page int, until time.Time) error {
	for more := a.Fresh < newest; more; more = a.Fresh < newest && time.Now().Before(until) {
		found, next, err := Compare(ctx, db, a.Fresh, page)
		if err != nil {
			return err
		}
		a.Fresh, a.Unstaged, a.Orphaned = cmp.Or(next, newest), max(a.Unstaged, len(found.Unstaged)), max(a.Orphaned, len(found.Orphaned))
	}
	return nil
}
