package emit

import (
	"time"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file is for sums and counts whose setting every is under a minute. Their windows make early items, by three rules:
//
//  1. A window sends what it has gained in the pass that counts it, and at most once in every.
//  2. While its latest item isn't accepted, it makes no early item. Its usage gathers instead.
//  3. After a pass, all relays rest for as long as it has worked, unless it has left rows. So passes take half a core at most.
//
// A window has two times for that. At next_at it must send, whatever has become of its earlier items: at its end, at the
// end of its period, or for a flush. From early_at on it may send.
//
// An early item only bills sooner. Whatever else is to be decided about a window, as that it is held or free, waits for a
// minute, as with an every of a minute: relays need that time to learn of a new tenant's customer.

const (
	// EarlyBelow is the least setting every that makes no early items.
	EarlyBelow = time.Minute
	// EarlyRetry is how soon a window tries again that couldn't make an early item.
	EarlyRetry = 5 * time.Second
)

// EarlyWindowsSQL takes the lanes' modes as $1.
var EarlyWindowsSQL = statement("early", store.Variables{"modes": "$1"})

// AllEarlySQL is the same windows, of all lanes and tenants.
var AllEarlySQL = statement("early", store.Variables{"modes": "NULL", "aside": "false"})

// AnyEarlySQL reports whether a window may make an early item. Without the LIMIT, the planner may leave the index unused.
var AnyEarlySQL = `(` + EarlyWindowsSQL + ` LIMIT 1) IS NOT NULL`

// NextEarlySQL is when the next window's turn comes. One whose turn has come waits for its latest item instead, whose
// outcome moves the WAL.
const NextEarlySQL = `SELECT min(early_at) FROM weir.windows WHERE early_at > now() AND next_at IS NOT NULL AND held IS NULL`

// isEarly reports whether the window may send, but doesn't have to. Waiting doesn't answer the question of two ways.
func (w *dueWindow) isEarly(now time.Time) bool { return w.nextAt.After(now) && !w.twoWays }

// tryAgain puts off a window that is early, but can't be billed now.
func (w *dueWindow) tryAgain(now time.Time) postponement {
	return postponement{place: w.place, nextAt: ledger.Earlier(w.nextAt, now.Add(EarlyBelow)), earlyAt: now.Add(EarlyRetry)}
}
