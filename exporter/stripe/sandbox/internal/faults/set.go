// Package faults decides which requests to a sandbox go wrong. It is pure: a Set of rules turns a Request into a Plan, which
// package sandbox applies to the connection.
package faults

import (
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
)

// Set holds the rules for a sandbox's faults, and selects those that apply to a request. While it is empty, requests
// don't need its lock.
type Set struct {
	active atomic.Bool // whether rules has any; changes under mu

	mu    sync.Mutex
	rng   *rand.Rand
	rules []*fault.Rule
	last  int // latest id
}

// Request is what rules can match of a request.
type Request struct {
	Method, Path string
	Now          time.Time       // by the sandbox's clock
	Events       iter.Seq[Event] // only used for rules that match events
}

// Event is what rules can match of an event.
type Event struct{ Meter, Identifier, Customer string }

// NewSet returns an empty Set. The seed makes Match.Probability repeatable.
func NewSet(seed uint64) *Set {
	return &Set{rng: rand.New(rand.NewPCG(seed, seed))}
}

// Add adds a rule after the existing ones, and returns its id.
func (f *Set) Add(r fault.Rule) (int, error) {
	if err := r.Validate(); err != nil {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last++
	r.ID, r.Matched, r.Fired = f.last, 0, 0
	r.Action = withDefaults(r.Action)
	f.rules = append(f.rules, &r)
	f.active.Store(true)
	return r.ID, nil
}

// Remove removes a rule. It reports whether there was one.
func (f *Set) Remove(id int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := len(f.rules)
	f.rules = slices.DeleteFunc(f.rules, func(r *fault.Rule) bool { return r.ID == id })
	f.active.Store(len(f.rules) > 0)
	return len(f.rules) < before
}

// Clear removes all rules.
func (f *Set) Clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = nil
	f.active.Store(false)
}

// Rules returns the rules with their counters.
func (f *Set) Rules() []fault.Rule {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := make([]fault.Rule, len(f.rules))
	for i, r := range f.rules {
		out[i] = *r
	}
	return out
}

// early reports whether a rule refuses requests without their body.
func early(r *fault.Rule) bool {
	return r.Action.Kind == fault.Refuse && !needsEvents(&r.Match)
}

func needsEvents(m *fault.Match) bool { return m.Customer != "" || m.Meter != "" || m.Identifier != "" }

// Refuses applies the rules that refuse requests without their body. It reports whether to close the connection.
func (f *Set) Refuses(r Request) bool {
	if !f.active.Load() {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, rule := range f.rules {
		if early(rule) && selects(rule, &r) && f.fires(rule) {
			return true
		}
	}
	return false
}

// Plan applies the other rules. Call it once for each request, since it counts them.
func (f *Set) Plan(r Request) Plan {
	var p Plan
	if !f.active.Load() {
		return p
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, rule := range f.rules {
		if early(rule) || (rule.Action.Kind != fault.Delay && p.Action != nil) || !selects(rule, &r) || !f.fires(rule) {
			continue
		}
		if rule.Action.Kind == fault.Delay {
			if p.delays == nil {
				p.delays = map[fault.When]time.Duration{}
			}
			p.delays[rule.Action.When] += rule.Action.Delay
			continue
		}
		action := rule.Action
		p.Action = &action
	}
	return p
}

// selects reports whether the rule matches, before counters and probability.
func selects(r *fault.Rule, of *Request) bool {
	m := &r.Match
	if m.Method != "" && !strings.EqualFold(m.Method, of.Method) ||
		!strings.HasPrefix(of.Path, m.PathPrefix) ||
		!m.From.IsZero() && of.Now.Before(m.From) ||
		!m.Until.IsZero() && !of.Now.Before(m.Until) {
		return false
	}
	if !needsEvents(m) {
		return true
	}
	for e := range of.Events {
		if (m.Meter == "" || Matches(m.Meter, e.Meter)) &&
			(m.Identifier == "" || Matches(m.Identifier, e.Identifier)) &&
			(m.Customer == "" || Matches(m.Customer, e.Customer)) {
			return true
		}
	}
	return false
}

// fires counts a match, and reports whether the rule applies to it. The caller holds mu.
func (f *Set) fires(r *fault.Rule) bool {
	m := &r.Match
	r.Matched++
	turn := r.Matched - m.Skip
	if turn <= 0 || m.First > 0 && turn > m.First || m.Every > 1 && turn%m.Every != 0 {
		return false
	}
	if m.Probability > 0 && f.rng.Float64() >= m.Probability {
		return false
	}
	r.Fired++
	return true
}

// Plan is what goes wrong with one request. The zero Plan changes nothing.
type Plan struct {
	delays map[fault.When]time.Duration
	Action *fault.Action // the first that isn't a delay
}

// Fails reports whether the request ends in an internal error at that time.
func (p Plan) Fails(w fault.When) bool {
	return p.Action != nil && p.Action.Kind == fault.Fail && p.Action.When == w
}

// Delay returns how long the request waits at that time.
func (p Plan) Delay(w fault.When) time.Duration { return p.delays[w] }

func withDefaults(a fault.Action) fault.Action {
	if a.When == "" {
		a.When = fault.Before
		if a.Kind == fault.Truncate || a.Kind == fault.Empty {
			a.When = fault.After
		}
	}
	if a.Kind == fault.Status && a.Status == 0 {
		a.Status = 503
	}
	return a
}

// Matches reports whether s matches a pattern: exactly, or by prefix if the pattern ends in an asterisk.
func Matches(pattern, s string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
		return strings.HasPrefix(s, prefix)
	}
	return pattern == s
}
