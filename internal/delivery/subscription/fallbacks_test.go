package subscription

import (
	"strconv"
	"strings"
	"testing"
)

// fellBack checks the count of fallbacks, and how many lines of the log are about them.
func (w outboxWorld) fellBack(count int64, lines int) {
	w.Helper()
	if got := w.mover.Fallbacks(); got != count {
		w.Errorf("want %d fallbacks, got %d", count, got)
	}
	if got := strings.Count(w.log.String(), "slower query"); got != lines {
		w.Errorf("want %d lines about fallbacks, got:\n%s", lines, w.log)
	}
}

// Only the usual move needs the column of a row's time, which no setting names.
func TestLastingFallbackIsCountedAndLoggedOnce(t *testing.T) {
	w := outbox(t).plain()
	w.exec(`ALTER TABLE outbox DROP created_at`)
	for n := range 2 * lastingFallbacks {
		w.exec(`SELECT emit('secret', ` + strconv.Itoa(n) + `)`)
		w.sends(strconv.Itoa(n))
	}
	w.fellBack(2*lastingFallbacks, 1)
	if log := w.log.String(); !strings.Contains(log, "level=WARN") || !strings.Contains(log, "sqlstate=42703") || strings.Contains(log, "secret") {
		t.Errorf("want a warning with the cause, and nothing of a row:\n%s", log)
	}

	w.configure(plainSettings, "") // as the hint says
	w.exec(`SELECT emit('a', 1)`)
	w.sends("1")
	w.fellBack(2*lastingFallbacks, 1)
}

// Between the locks, moves succeed.
func TestRecurringLocksAreNamedWithoutAWarning(t *testing.T) {
	w := outbox(t).plain()
	for range lastingFallbacks + 1 {
		w.exec(`SELECT emit('a', 1)`)
		commit := w.open(`SELECT FROM outbox FOR UPDATE`)
		w.sends("")
		commit()
		w.retryHeld()
		w.sends("1")
		w.exec(`SELECT emit('a', 2)`)
		w.sends("2")
	}
	w.fellBack(lastingFallbacks+1, 1)
	if log := w.log.String(); strings.Contains(log, "level=WARN") || !strings.Contains(log, "lock pending rows") {
		t.Errorf("want the cause, and no warning:\n%s", log)
	}
}

func TestSkippedRowsAreNoFallbacks(t *testing.T) {
	w := outbox(t).plain()
	w.configure(plainSettings+`, "unmatched": "skip"`, `, "where": "false"`)
	for range lastingFallbacks {
		w.exec(`SELECT emit('a', 1)`)
		w.sends("")
	}
	w.fellBack(0, 0)
	if strings.Contains(w.log.String(), "level=WARN") {
		t.Errorf("a false alarm:\n%s", w.log)
	}
}

func TestTableThatNeverTriesTheUsualMoveHasNoFallbacks(t *testing.T) {
	w := outbox(t) // it is ordered by a time
	for range lastingFallbacks {
		w.exec(`SELECT emit('a', 1)`)
		w.sends("1")
	}
	w.fellBack(0, 0)
}
