package schedule

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/queue"
)

const (
	// isolateAfter is the number of failures in a row after which a customer is held, and an item is listed as failing.
	isolateAfter = queue.IsolateAfter
	// longestAlone is the longest pause of a held customer while no other works either: it may be an outage.
	longestAlone = 4 * time.Second
	// The trials of held customers get one in trialPart of the lane's calls. Each may last until its timeout.
	trialPart = 16
	// recordsBound limits the memory for subjects that fail.
	recordsBound = 1 << 17
)

// subject is what fails: either a key with all its items, such as a billing provider's customer, or a single item. A
// webhook's tenant has a record only for its rate limit, under the name that queue.Unkeyed gives it.
type subject struct {
	key  string
	item int64
}

// record is what a relay knows of a subject that has failed since it last worked.
type record struct {
	Isolated
	firstSent  time.Time // when its first failed call began
	failedAt   time.Time // when its latest one ended
	own        bool      // others have worked since firstSent, as of the latest failure
	collisions int       // see Flow.collided

	held    bool // the key's items keep their attempts, and one at a time is sent as a trial
	pause   time.Duration
	trialAt time.Time
	asked   rateLimit // if the subject is a party
}

// failures remembers what keeps failing. An item is held back only by its own backoff, which is in the table.
type failures struct {
	records map[subject]*record // at most recordsBound; further subjects are sent as usual
	trials  map[string]struct{} // held keys with a call under way
}

// of returns the record of a subject, and creates it if needed.
func (s *failures) of(who subject, name string, began, now time.Time) *record {
	r := s.records[who]
	if r == nil {
		r = &record{Key: name, Since: now, firstSent: began}
		if len(s.records) < recordsBound {
			s.records[who] = r
		}
	}
	return r
}

// release lets each held key have a trial at once.
func (s *failures) release() {
	for _, r := range s.records {
		r.pause = 0
		r.trialAt = time.Time{}
	}
}

// hold postpones the next trial of a key, each time for twice as long. mu must be held.
func (f *Flow) hold(r *record, now time.Time) {
	longest := longestAlone
	if f.succeeded.After(r.failedAt) {
		longest = longestPause
	}
	r.held = true
	r.pause = min(max(2*r.pause, FirstPause), longest)
	r.trialAt = now.Add(f.jitter(r.pause))
}

// trialWait returns how long a held key has to wait, if so many further trials are about to begin. mu must be held.
func (f *Flow) trialWait(key string, r *record, further int, now time.Time) time.Duration {
	_, underWay := f.failures.trials[key]
	most := max(1, min(f.limits.Concurrency/trialPart, int(f.limit.calls)/hangingPart))
	switch {
	case now.Before(r.trialAt):
		return r.trialAt.Sub(now)
	case underWay || len(f.failures.trials)+further >= most:
		return max(r.pause, FirstPause)
	}
	return 0
}

// Admit returns how long an item of key has to wait for a trial. Call Asked first. If both are 0, the caller must
// send it, or call NotSent.
func (f *Flow) Admit(key string, now time.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.failures.records[subject{key: key}]
	if r == nil || !r.held {
		return 0
	}
	wait := f.trialWait(key, r, 0, now)
	if wait == 0 {
		f.failures.trials[key] = struct{}{}
	}
	return wait
}

// NotSent records that an admitted item of key wasn't sent. probe reports whether it was the lane's probe.
func (f *Flow) NotSent(key string, probe bool) {
	if probe {
		f.CancelProbe()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.failures.trials, key)
}

// Allowance returns a function that says how many items of a key one claim at now may take. It is for one call for each
// key. So the items of a held key aren't claimed only to be handed back.
func (f *Flow) Allowance(now time.Time) func(key string) int {
	granted := 0
	return func(key string) int {
		f.mu.Lock()
		defer f.mu.Unlock()
		switch r := f.failures.records[subject{key: key}]; {
		case r != nil && r.asked.lasts(now):
			return 0
		case r == nil || r.Failures == 0:
			return MaxClaim
		case !r.held:
			return 1
		case f.trialWait(key, r, granted, now) > 0:
			return 0
		}
		granted++
		return 1
	}
}

// known returns a copy of a subject's record, which is empty if it has none.
func (f *Flow) known(who subject) record {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.failures.records[who]; r != nil {
		return *r
	}
	return record{}
}

// Holds reports whether key is held, so that a failure says nothing about the item.
func (f *Flow) Holds(key string) bool { return f.known(subject{key: key}).held }

// Collides reports whether the latest calls of key have only met those of somebody else.
func (f *Flow) Collides(key string) bool {
	r := f.known(subject{key: key})
	return r.collisions > 0 && r.Failures == 0
}

// failsAlone reports whether nothing else has failed since the last success. mu must be held.
func (f *Flow) failsAlone(r *record) bool {
	for _, other := range f.failures.records {
		if other != r && other.failedAt.After(f.succeeded) {
			return false
		}
	}
	return true
}

// ForgetFailures forgets what last failed before the lane's oldest open item was inserted. Those items are settled,
// perhaps by another relay, so no call would ever clear them.
func (f *Flow) ForgetFailures(oldestOpen, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.failures.records, func(_ subject, r *record) bool {
		return r.failedAt.Before(oldestOpen) && !r.asked.lasts(now)
	})
	if len(f.failures.records) == 0 {
		clear(f.gate.failed)
	}
}

// Isolated is a key for which the destination keeps failing. For an item without a key, Key is its identifier.
type Isolated struct {
	Key      string    `json:"key"`
	Failures int       `json:"failures"` // in a row
	Since    time.Time `json:"since"`
	Probe    time.Time `json:"next_probe"`
	Code     string    `json:"code"`             // of the latest failure
	Detail   string    `json:"detail,omitempty"` // of the same
}

// Isolated returns for how many keys, or items without one, the destination keeps failing at now, and up to most of those
// for which it has failed longest. A lane that probes makes too few calls to tell. Those count then that failed while
// others worked.
func (f *Flow) Isolated(most int, now time.Time) (n int, longest []Isolated) {
	byKey := map[string]Isolated{}
	f.mu.Lock()
	for _, r := range f.failures.records {
		beforePause := f.gate.reason != "" && !r.failedAt.IsZero() && f.succeeded.Sub(r.Since) > lately
		if r.Failures < isolateAfter && !beforePause && !r.asked.lasts(now) {
			continue
		}
		if other, listed := byKey[r.Key]; !listed || r.Since.Before(other.Since) {
			one := r.Isolated
			name := strings.TrimPrefix(strings.TrimPrefix(r.Key, queue.Unkeyed("")), "\x00")
			one.Key = strings.ToValidUTF8(strings.ReplaceAll(name, "\x00", " "), "�")
			one.Failures = max(r.Failures, 1)
			one.Probe = latest(now, latest(r.trialAt, r.asked.until))
			byKey[r.Key] = one
		}
	}
	f.mu.Unlock()
	longest = slices.SortedFunc(maps.Values(byKey), func(a, b Isolated) int { return a.Since.Compare(b.Since) })
	return len(longest), longest[:min(most, len(longest))]
}
