package schedule

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// If the provider fails for a single key, such as a customer, isolation holds back that key's items and lets all others
// pass.

// These are the constants of isolation.
const (
	isolateAfter   = 3               // failures of a key in a row
	longestIsolate = 5 * time.Minute // between two probes of a key
	longestAlone   = 4 * time.Second // the same while no other key works either: it may be an outage
	isolatedMost   = turnsBound      // keys that are remembered; items of further keys are sent as usual
)

// isolation holds back the items of single keys for which the provider fails, so that one customer's trouble affects
// nobody else. A key is isolated after isolateAfter failures in a row. Then one item is let through at a
// time, as a probe, after a pause that doubles. The key's other items wait, and keep their attempts.
type isolation struct {
	mu      sync.Mutex
	most    int // probes at a time; 0 is 1
	keys    map[string]*troubled
	probing int // keys with a probe under way
}

// probePart limits the probes of isolated keys to a part of the lane's calls: one in so many. Each probe may last until
// its timeout.
const probePart = 16

// troubled is a key that has failed since it last worked.
type troubled struct {
	failures    int
	since       time.Time // the first of them
	failed      time.Time // the latest of them
	retryAt     time.Time // nothing passes before; zero: not isolated
	pause       time.Duration
	probing     bool
	last        string    // the code of the latest failure
	refused     time.Time // when the provider last refused the key, and it wasn't clear whether the key alone
	pausedUntil time.Time // until then the provider wants nothing for it
}

// setProbing records whether a probe of k is under way. mu must be held.
func (s *isolation) setProbing(k *troubled, under bool) {
	if k.probing == under {
		return
	}
	k.probing = under
	if under {
		s.probing++
	} else {
		s.probing--
	}
}

// Admit returns how long an item of key has to wait, or 0 if it may be sent.
func (s *isolation) Admit(key string, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[key]
	switch {
	case k != nil && now.Before(k.pausedUntil):
		return k.pausedUntil.Sub(now)
	case k == nil || k.retryAt.IsZero():
		return 0
	case now.Before(k.retryAt):
		return k.retryAt.Sub(now)
	case k.probing:
		return k.pause
	case s.probing >= max(1, s.most):
		return k.pause + FirstPause
	}
	s.setProbing(k, true)
	return 0
}

// Asked returns how much longer the provider wants nothing for key. It is Admit for a probe of the breaker.
func (s *isolation) Asked(key string, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.keys[key]; k != nil && now.Before(k.pausedUntil) {
		return k.pausedUntil.Sub(now)
	}
	return 0
}

// Allowance returns a function that says how many items of a key one claim at now may take. It is for one call for each
// key. So the items of an isolated key aren't claimed only to be handed back.
func (s *isolation) Allowance(now time.Time) func(key string) int {
	granted := 0
	return func(key string) int {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch k := s.keys[key]; {
		case k == nil || k.failures == 0 && k.retryAt.IsZero() || now.Before(k.pausedUntil):
			return MaxClaim
		case k.retryAt.IsZero():
			return 1
		case now.Before(k.retryAt) || k.probing || s.probing+granted >= max(1, s.most):
			return 0
		}
		granted++
		return 1
	}
}

// share sets how many probes may be under way at a time.
func (s *isolation) share(probes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.most = probes
}

// cancelProbe records that an admitted item of key wasn't sent.
func (s *isolation) cancelProbe(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.keys[key]; k != nil {
		s.setProbing(k, false)
	}
}

// wait postpones the next probe, each time for twice as long. worked is when the provider last took an item.
func (k *troubled) wait(worked, now time.Time) {
	longest := longestAlone
	if worked.After(k.failed) {
		longest = longestIsolate
	}
	k.pause = min(max(2*k.pause, FirstPause), longest)
	k.retryAt = now.Add(machine.Jitter(k.pause))
}

// entry returns the entry of key, and creates it if needed. It returns nil if there are too many. mu must be held.
func (s *isolation) entry(key string, now time.Time) *troubled {
	k := s.keys[key]
	if k == nil && len(s.keys) < isolatedMost {
		k = &troubled{since: now}
		if s.keys == nil {
			s.keys = map[string]*troubled{}
		}
		s.keys[key] = k
	}
	return k
}

// pauseKey pauses key for as long as a refusal asks for, even if the provider takes other keys meanwhile.
func (s *isolation) pauseKey(key string, o *exporter.Outcome, now time.Time) {
	if key == "" || o.Pause == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.entry(key, now); k != nil {
		k.pausedUntil, k.last = now.Add(machine.Jitter(o.Pause)), o.Code
	}
}

// waits reports whether nothing may be sent for key at now.
func (s *isolation) waits(key string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[key]
	return k != nil && (now.Before(k.pausedUntil) || now.Before(k.retryAt))
}

// concernsKey reports whether a refusal is about its key alone. It is if the provider has taken other items since it
// last refused this key. And it is if the provider asks for fewer calls, but for no pause, and has taken other items
// within failureWindow. worked is when the provider last took an item.
func (s *isolation) concernsKey(key string, o *exporter.Outcome, worked, now time.Time) bool {
	if key == "" || o.All || o.Health != exporter.RateLimited && o.Health != exporter.Unauthorized {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.entry(key, now)
	if k == nil {
		return false
	}
	before := k.refused
	k.refused = now
	return o.Health == exporter.RateLimited && o.Pause == 0 && now.Sub(worked) < failureWindow || !before.IsZero() && worked.After(before)
}

// record learns about a key from an outcome. worked is when the provider last took an item. isolated reports whether
// this outcome has isolated the key.
func (s *isolation) record(key string, o *exporter.Outcome, worked, now time.Time) (isolated bool) {
	if key == "" {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[key]
	switch o.Health {
	case exporter.Healthy:
		if k != nil {
			s.setProbing(k, false)
			delete(s.keys, key)
		}
		return false
	case exporter.Unreachable, exporter.Blocked:
	default:
		if k != nil {
			s.setProbing(k, false)
		}
		return false
	}
	if k = s.entry(key, now); k == nil {
		return false
	}
	k.failures++
	k.last = o.Code
	defer func() { k.failed = now }()
	if k.failures < isolateAfter || !k.probing && !k.retryAt.IsZero() {
		return false // too few failures yet, or the call was in flight when the key was isolated
	}
	isolated = k.retryAt.IsZero()
	s.setProbing(k, false)
	k.wait(worked, now)
	return isolated
}

// Holds reports whether key is isolated, so that a failure says nothing about the item.
func (s *isolation) Holds(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[key]
	return k != nil && !k.retryAt.IsZero()
}

// probeNow lets one item of each isolated key through at once: the provider works again, perhaps for them too.
func (s *isolation) probeNow(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.keys {
		if !k.retryAt.IsZero() {
			k.retryAt, k.pause = now, 0
		}
	}
}

// ForgetFailures forgets the keys that last failed before the lane's oldest open item was inserted. The items that they
// failed with are settled, perhaps by another relay, so no probe would ever end their isolation.
func (s *isolation) ForgetFailures(oldestOpen, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, k := range s.keys {
		if latest(k.failed, k.refused).Before(oldestOpen) && !k.probing && !now.Before(k.pausedUntil) {
			delete(s.keys, key)
		}
	}
}

// Isolated is a key whose items wait, since the provider fails for them. For an item without a key, Key is its identifier.
type Isolated struct {
	Key      string    `json:"key"`
	Failures int       `json:"failures"` // in a row
	Since    time.Time `json:"since"`
	Probe    time.Time `json:"next_probe"`
	Code     string    `json:"code"` // of the latest failure
}

// Isolated returns how many keys are isolated at now, and up to most of those that have been so longest.
func (s *isolation) Isolated(most int, now time.Time) (n int, longest []Isolated) {
	return s.failingSince(time.Time{}, most, now)
}

// failingSince is Isolated, and also counts the keys whose failures began before a time.
func (s *isolation) failingSince(before time.Time, most int, now time.Time) (n int, longest []Isolated) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, k := range s.keys {
		probe := latest(now, latest(k.retryAt, k.pausedUntil))
		if !k.retryAt.IsZero() || now.Before(k.pausedUntil) || k.failures > 0 && k.since.Before(before) {
			longest = append(longest, Isolated{strings.ToValidUTF8(strings.ReplaceAll(key, "\x00", " "), "�"), max(k.failures, 1), k.since, probe, k.last})
		}
	}
	slices.SortFunc(longest, func(a, b Isolated) int { return a.Since.Compare(b.Since) })
	return len(longest), longest[:min(most, len(longest))]
}

func latest(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}
