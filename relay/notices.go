package relay

import (
	"log/slog"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// itemWarningEvery is the least time between two log messages about items that were parked for the same reason, or
// about items that keep failing.
const itemWarningEvery = time.Minute

// notices logs what happens to a lane's items. It limits the rate of its messages, instead of logging one for each
// item.
type notices struct {
	log    *slog.Logger
	labels codeLabels

	mu              sync.Mutex
	parked          map[parkReason]*parkedCount
	pauses          map[string]time.Time // when a pause was last logged, by reason
	paused          bool                 // the current pause was logged
	elsewhere       int64                // count of items that the provider had before this database sent them
	elsewhereLogged time.Time            // when such an item was last logged

	elsewhereItem int64  // the latest of those items
	elsewhereKind string // its subject_kind

	failureCode string               // of the latest call that has failed
	failures    map[string]time.Time // when a failed call was last logged, by its code as in the metrics
	stuck       time.Time            // when an item that keeps failing was last logged
}

func (n *notices) on(e event) {
	switch e := e.(type) {
	case callEnded:
		n.duplicates(e.items, e.outcomes, e.at)
	case callJudged:
		if e.Isolated {
			n.log.Warn("calls for one customer or ordering key keep failing; its items are retried separately",
				"item", e.items[0].ID, "tenant", e.items[0].TenantKey,
				"code", e.Cause.Code, "detail", e.Cause.Detail, "hint", "these items use up no attempts while they wait; "+
					"all other items are sent",
				"problem", delivery.Failing.Code)
		}
		n.failure(e)
		n.pause(e.News, e.probe, e.at)
	case lanePaused:
		n.failedCheck(string(e))
	case itemsSettled:
		if e.state != machine.Accepted && e.state != machine.Pending { // the items are parked
			for _, id := range e.ids {
				n.noteParked(parkReason{e.state, n.labels.of(e.codes[id])}, id, time.Now())
			}
		}
	case outcomesLate:
		n.log.Warn("late outcomes discarded", "items", int(e),
			"hint", "these items were claimed again or finished before the result of their call was saved; "+
				"if this happens often, raise policy.lease",
			"problem", delivery.StaleOutcomes.Code)
	case outcomesLost:
		n.log.Warn("the outcomes of sent items weren't saved, because the database was failed over or restored",
			"items", int(e), "hint", "items that are still leased here are sent again, under the same identifiers")
	case laneResumed:
		n.pause(schedule.News{Was: string(e)}, false, time.Now())
	case laneChecked:
		n.flush(time.Time(e))
	}
}

// parkReason is a reason for which items are parked: the relay stops trying them, and they wait for an operator.
type parkReason struct {
	state machine.State
	code  string // the metrics' label for the code, so that the number of reasons is bounded
}

// parkedCount counts the items that were parked for one reason since the last log message about that reason.
type parkedCount struct {
	loggedAt time.Time
	items    int
	last     int64
}

// noteParked records a parked item. The first item for each reason is logged at once. Those that follow within
// itemWarningEvery are only counted, for the next message.
func (n *notices) noteParked(kind parkReason, item int64, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.parked[kind]
	if s == nil {
		if n.parked == nil {
			n.parked = map[parkReason]*parkedCount{}
		}
		s = &parkedCount{}
		n.parked[kind] = s
	}
	s.items++
	s.last = item
	n.logParked(kind, s, now)
}

// flush logs the counts of parked items for each reason whose last message is at least itemWarningEvery old.
func (n *notices) flush(now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for kind, s := range n.parked {
		n.logParked(kind, s, now)
	}
}

// logParked logs the items that were parked for one reason, unless the last such message is too recent. mu must be
// held.
func (n *notices) logParked(kind parkReason, s *parkedCount, now time.Time) {
	if s.items == 0 || now.Sub(s.loggedAt) < itemWarningEvery {
		return
	}
	n.log.Warn("items wait for your decision in the dead-letter queue", "state", kind.state, "code", kind.code,
		"items", s.items, "item", s.last, "hint", "weir show says why, and what to do",
		"problem", problem.Codes(delivery.Queued, delivery.AlsoQueued))
	s.loggedAt, s.items = now, 0
}

// failure logs why calls fail while the lane isn't paused. It logs each cause at most once every logAgainAfter, and
// items that keep failing at most once every itemWarningEvery.
func (n *notices) failure(e callJudged) {
	cause := e.Cause
	failures := []exporter.Health{exporter.Unreachable, exporter.Unauthorized, exporter.Blocked, exporter.Busy}
	if !slices.Contains(failures, cause.Health) && !e.Stuck {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failureCode = cause.Code
	code := n.labels.of(cause.Code)
	switch {
	case e.Paused != "" || e.Isolated: // these have their own messages
	case e.Stuck && e.at.Sub(n.stuck) >= itemWarningEvery:
		n.stuck = e.at
		n.log.Warn("the provider keeps failing for an item", "item", e.items[0].ID, "code", cause.Code, "detail", cause.Detail,
			"hint", "weir keeps trying; weir show has its attempts", "problem", delivery.Failing.Code)
	case e.at.Sub(n.failures[code]) >= logAgainAfter:
		if n.failures == nil {
			n.failures = map[string]time.Time{}
		}
		n.failures[code] = e.at
		n.log.Info("a call has failed", "item", e.items[0].ID, "code", cause.Code, "detail", cause.Detail)
	}
}

// failedCheck logs a pause that began because the provider failed a check.
func (n *notices) failedCheck(detail string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.logPause(schedule.Unreachable, n.failureCode, detail, time.Now())
}

// pause logs when the lane's pauses begin and end. If the provider refuses some items and accepts others, pauses come
// and go every second. So short pauses are logged at most once every logAgainAfter. A pause that continues after a
// probe is always logged.
func (n *notices) pause(after schedule.News, probe bool, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	last, known := n.pauses[after.Paused]
	switch {
	case after.Paused == "":
		if n.paused && after.Was != "" {
			n.log.Info("lane sends again", "reason", after.Was, "problem", delivery.CantSend.Code)
			n.paused = false
		}
		return
	case after.Was == after.Paused && (n.paused || !probe), known && now.Sub(last) < logAgainAfter && !probe:
		return
	}
	n.logPause(after.Paused, after.Cause.Code, after.Cause.Detail, now)
}

// logPause logs that a pause has begun. mu must be held.
func (n *notices) logPause(reason, code, detail string, now time.Time) {
	if n.pauses == nil {
		n.pauses = map[string]time.Time{}
	}
	n.pauses[reason] = now
	n.paused = true
	n.log.Warn("lane can't send", "reason", reason, "code", code, "detail", detail,
		"hint", "its items wait, and use up no attempts",
		"problem", delivery.CantSend.Code)
}

// duplicates logs items that the provider calls duplicates at their first attempt, so that another database must have
// sent them. An identifier depends only on its item, so the relays of a cloned database send the same identifiers as
// the original's. Neither database can see that the other is running; only the provider sees both.
func (n *notices) duplicates(items []machine.Item, outcomes []exporter.Outcome, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range items {
		if o := &outcomes[i]; !items[i].FirstAttempt || o.Kind != exporter.Accepted || o.Code != exporter.Duplicate {
			continue
		}
		if repeatsLostHistory(&items[i]) {
			continue
		}
		n.elsewhere++
		n.elsewhereItem = items[i].ID
		n.elsewhereKind = items[i].SubjectKind
		if n.elsewhereLogged.IsZero() || now.Sub(n.elsewhereLogged) >= logAgainAfter {
			n.elsewhereLogged = now
			n.log.Error("another database has sent an item with the same identity", "item", items[i].ID, "identifier", items[i].Identifier(),
				"hint", sentElsewhereHint(items[i].SubjectKind), "problem", delivery.SentElsewhere.Code)
		}
	}
}

// windowStart finds the beginning of a window in the subject_ref of its items.
var windowStart = regexp.MustCompile(`/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/`)

// lostRepeatsWithin is how long after a loss of commits, as in a failover, any new item may be a repeat of a lost one.
// The part "exposed" of machine/sql/history.sql uses the same time.
const lostRepeatsWithin = 15 * time.Minute

// repeatsLostHistory reports whether commits that this database has lost, as in a failover, explain why the provider
// already had an item. The item is then in doubt, and is no sign of a running clone. There are two such cases:
//
//   - Right after the loss, producers enqueue the lost rows again.
//   - A usage window that had begun before the loss reuses the identifiers of its lost items for new usage.
//
// A running clone is still detected, since it also duplicates later items and windows.
func repeatsLostHistory(it *machine.Item) bool {
	if it.LostUntil.IsZero() {
		return false
	}
	if it.InsertedAt.Before(it.LostUntil.Add(lostRepeatsWithin)) && !it.ClearedAt.After(it.InsertedAt) {
		return true
	}
	start := windowStart.FindStringSubmatch(it.SubjectRef)
	if start == nil || it.SubjectKind != windowKind && it.SubjectKind != "window_copy" {
		return false
	}
	began, err := time.Parse(time.RFC3339, start[1])
	return err == nil && !began.After(it.LostUntil)
}

// windowKind is the subject_kind of the items that weir makes from raw usage.
const windowKind = "window"

// sentElsewhereHint returns the advice for an item that another database has sent. The provider doesn't say who sent
// it, so the hint can name the cause only for items that weir itself has made from raw usage.
func sentElsewhereHint(kind string) string {
	if kind == windowKind {
		return "another database, perhaps a copy of this one, counts this tenant's usage too: let only one of them bill the tenant"
	}
	return "only the item that arrived first is billed: look for this item's subject_ref in your other databases, " +
		"and see weir status"
}

// sentElsewhere returns how many items another database had sent first, since the relay was started.
func (n *notices) sentElsewhere() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.elsewhere
}

// latestSentElsewhere returns the id and the subject_kind of the latest item that another database had sent first.
func (n *notices) latestSentElsewhere() (int64, string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.elsewhereItem, n.elsewhereKind
}
