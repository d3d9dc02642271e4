package emit

import (
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file puts off the windows that are due, but can't be judged in this pass, or have no reason to send yet.

// divisionWait is how long a tenant's meter waits at a time, while package divide is at one of its windows.
const divisionWait = 10 * time.Second

// postponement is a change of a row of weir.windows.
type postponement struct {
	place   string
	nextAt  time.Time
	earlyAt time.Time // only for a window that makes early items; zero: it makes none until it gets more usage
	torn    bool
}

const postponeSQL = `
UPDATE weir.windows w
   SET next_at = later.next_at,
       early_at = CASE WHEN w.early_at IS NOT NULL THEN later.early_at END,
       due_since = NULL,
       torn_at = CASE WHEN later.torn THEN now() ELSE w.torn_at END
  FROM unnest(` + placesParameter + `, $2::timestamptz[], $3::timestamptz[], $4::boolean[]) AS later (place, next_at, early_at, torn)
 WHERE w.ctid = later.place`

// isTorn reports whether the window has to be divided, since it has usage on both sides of an edge.
func (w *dueWindow) isTorn() bool {
	switch {
	case !w.mayDivide:
		return false
	case w.isPeak(): // it is owed to the period, whatever the price
		return w.firstAt.Before(w.period.begins)
	case w.isWeighted() && !w.billedAt.Before(w.line.ends):
		return true
	}
	return w.firstAt.Before(w.line.begins)
}

// postpone puts off the windows that have to wait, and returns the others.
func postpone(tx *store.Pipeline, due dueWindows, now time.Time) (ready dueWindows) {
	type tenantMeter struct{ tenant, meter string }
	dividing := map[tenantMeter]bool{}
	for _, w := range due {
		if w.isTorn() || w.awaitsDivision {
			dividing[tenantMeter{tenant: w.tenant, meter: w.meter}] = true
		}
	}
	turns := levelTurns(due.where(func(w *dueWindow) bool { return !w.isPremature(now) }))

	var later []postponement
	for _, w := range due {
		switch {
		case dividing[tenantMeter{tenant: w.tenant, meter: w.meter}]:
			then := now.Add(divisionWait)
			later = append(later, postponement{place: w.place, nextAt: then, earlyAt: then, torn: w.isTorn()})
		case !w.isPremature(now) && turns.waits(w):
			later = append(later, postponement{place: w.place, nextAt: now, earlyAt: now})
		case w.isAhead(now):
			later = append(later, w.awaitBeginning(now))
		case w.hasOnlyDigits() && !w.wasHeld && w.digitsDue(now).After(now):
			later = append(later, postponement{place: w.place, nextAt: w.digitsDue(now)})
		default:
			ready = append(ready, w)
		}
	}
	savePostponed(tx, later)
	return ready
}

func savePostponed(tx *store.Pipeline, later []postponement) {
	if len(later) == 0 {
		return
	}
	tx.Queue("postpone usage that must wait", postponeSQL,
		column(later, func(p postponement) string { return p.place }),
		column(later, func(p postponement) time.Time { return p.nextAt }),
		column(later, func(p postponement) pgtype.Timestamptz { return timeOrNull(p.earlyAt) }),
		column(later, func(p postponement) bool { return p.torn }),
	).Changes(len(later))
}
