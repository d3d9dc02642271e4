package subscription

import (
	"log/slog"
	"sync/atomic"
	"time"
)

const (
	// A try that is taken back doubles a move's cost, and the next would most likely fail too.
	pauseAfterFallback = time.Second
	// A table that doesn't suit the usual move changes only with its settings or triggers.
	pauseWhileUnsuited = 10 * time.Minute
	// A cause lasts once it has made so many fallbacks.
	lastingFallbacks = 5
)

// fallbacks keeps track of the usual moves that were taken back, so that a search had to do their work again.
//
// It logs a cause once, and only if it lasts. What the search reports itself, an error or a held row, isn't logged again.
type fallbacks struct {
	log *slog.Logger

	count       atomic.Int64
	pausedUntil time.Time       // no usual move is tried before
	takenBack   *decline        // of the latest usual move, until another move has succeeded
	byCause     map[decline]int // the fallbacks whose cause no search has reported
}

func (f *fallbacks) paused() bool { return time.Now().Before(f.pausedUntil) }

// usualDeclined takes in why the usual move has changed nothing.
func (f *fallbacks) usualDeclined(why decline) {
	f.pausedUntil = time.Now().Add(pauseAfterFallback)
	switch why.cause {
	case "unsuited": // nothing was tried
		f.pausedUntil = time.Now().Add(pauseWhileUnsuited)
	case "held": // nor here
	default:
		f.takenBack = &why
	}
}

// usualMoved takes in a usual move that has succeeded.
func (f *fallbacks) usualMoved() { f.takenBack = nil }

// searched takes in a search that has succeeded.
func (f *fallbacks) searched(r moved) {
	if f.takenBack == nil {
		return
	}
	why := *f.takenBack
	f.takenBack = nil
	if why.cause == "row" && r.unsent.Skipped > 0 {
		return // only a search skips rows, and the settings ask for that
	}
	f.count.Add(1)
	if r.holding && why.cause != "locked" { // a row that is only locked is held without a word
		return
	}
	f.byCause[why]++
	if f.byCause[why] == lastingFallbacks {
		f.logCause(why)
	}
}

func (f *fallbacks) logCause(why decline) {
	if why.cause == "error" {
		f.log.Warn("the fast query that moves the table's rows into weir's outbox keeps failing, so weir uses a "+
			"slower query; no row is lost", "sqlstate", why.errorCode,
			"hint", "if the table has changed, run weir migrate up")
		return
	}
	f.log.Info("weir sometimes needs a slower query to move the table's rows into its outbox; no row is lost",
		"cause", describeCause(why.cause))
}

func describeCause(cause string) string {
	switch cause {
	case "locked":
		return "other transactions lock pending rows"
	case "row":
		return "rows change during the move"
	case "repeated":
		return "pending rows already have items in weir's outbox"
	case "sequence":
		return "rows have lower primary keys than rows that were moved before"
	}
	return cause
}
