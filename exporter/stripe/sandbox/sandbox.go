package sandbox

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/faults"
	v2 "github.com/weir-relay/weir/exporter/stripe/sandbox/internal/v2"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Sandbox imitates Stripe. It is safe for concurrent use.
type Sandbox struct {
	cfg     Config
	invalid error // from Config.Validate; every response then contains it
	keys    map[string]Key
	clock   clock
	faults  *faults.Set
	down    atomic.Bool
	number  atomic.Uint64 // of the latest request

	accountsMu sync.RWMutex
	accounts   map[metering.Scope]*account
	started    time.Time // at the last Reset

	sessions v2.Sessions
	webhooks webhooks
	woken    chan struct{} // holds a token if something may be due for Run

	closing sync.Once
	closed  chan struct{} // closed by Close: ends hanging calls

	api, stream http.Handler
}

// account returns the account of a scope. It creates it on first use.
func (s *Sandbox) account(scope metering.Scope) *account {
	s.accountsMu.RLock()
	a := s.accounts[scope]
	s.accountsMu.RUnlock()
	if a != nil {
		return a
	}
	s.accountsMu.Lock()
	defer s.accountsMu.Unlock()
	if a = s.accounts[scope]; a == nil {
		a = newAccount(scope, &s.cfg, s.clock.now())
		a.plan = invoicing.Plan{Customers: s.cfg.Subscribed, Since: s.started.Add(-24 * time.Hour)}
		a.catchUp(s.started)
		s.accounts[scope] = a
	}
	return a
}

func (s *Sandbox) allAccounts() []*account {
	s.accountsMu.RLock()
	defer s.accountsMu.RUnlock()
	return slices.Collect(maps.Values(s.accounts))
}

// Close ends calls that hang or wait because of a fault or the response time, also future ones.
func (s *Sandbox) Close() { s.closing.Do(func() { close(s.closed) }) }

// account is one account in one mode: what exists there, and the state that its calls share. Each part has its own
// lock.
type account struct {
	*metering.World
	books    *invoicing.Books
	plan     invoicing.Plan // guarded by books
	reads    atomic.Int64   // GET requests
	limiters limiters
	lanes    lanes
	kept     kept

	responseTime time.Duration
}

func newAccount(scope metering.Scope, cfg *Config, now time.Time) *account {
	rules := metering.Rules{
		AnyCustomer:      cfg.impliesCustomer,
		UniquenessWindow: cfg.UniquenessWindow, ProcessingDelay: cfg.ProcessingDelay,
		ReportInterval: cfg.ReportInterval, ReportSamples: cfg.ReportSamples, Behaviour: cfg.Behaviour,
	}
	world := metering.NewWorld(scope, rules, Seed{Meters: cfg.Meters, Customers: cfg.Customers}, now)
	return &account{
		World:    world,
		books:    invoicing.NewBooks(world, cfg.Invoicing),
		limiters: newLimiters(cfg.Limits, scope.Live),
		lanes:    lanes{rule: cfg.Concurrency, busy: map[lane]struct{}{}},
		kept:     newKept(cfg.IdempotencyWindow, now),

		responseTime: cfg.ResponseTime,
	}
}

// catchUp does what has become due, and gives new meters their price for Config.Subscribed.
func (a *account) catchUp(now time.Time) { a.books.At(now, func() { a.books.Extend(&a.plan) }) }

// clock is Config.Clock plus an offset.
type clock struct {
	base   func() time.Time
	offset atomic.Int64 // nanoseconds
}

func (c *clock) now() time.Time { return c.base().Add(time.Duration(c.offset.Load())) }

// Now returns the sandbox's time, which everything uses but Entry.FirstReceived and webhook signatures.
func (s *Sandbox) Now() time.Time { return s.clock.now() }

// Advance moves the sandbox's clock forward, or back if d is negative.
func (s *Sandbox) Advance(d time.Duration) {
	s.clock.offset.Add(int64(d))
	wait.Wake(s.woken)
}

// SetTime sets the sandbox's clock to t. It continues from there.
func (s *Sandbox) SetTime(t time.Time) {
	s.clock.offset.Store(int64(t.Sub(s.clock.base())))
	wait.Wake(s.woken)
}

// AddFault adds a rule after the existing ones, and returns its id.
func (s *Sandbox) AddFault(r fault.Rule) (int, error) { return s.faults.Add(r) }

// RemoveFault removes a rule. It reports whether there was one.
func (s *Sandbox) RemoveFault(id int) bool { return s.faults.Remove(id) }

// ClearFaults removes all rules. It doesn't end Down.
func (s *Sandbox) ClearFaults() { s.faults.Clear() }

// Faults returns the rules with their counters.
func (s *Sandbox) Faults() []fault.Rule { return s.faults.Rules() }

// Down resets the connection of every API request while down is true. The admin endpoints still work.
func (s *Sandbox) Down(down bool) { s.down.Store(down) }
