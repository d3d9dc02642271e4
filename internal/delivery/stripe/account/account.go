package account

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Account is an account of Stripe, as its key sees it. It is safe for concurrent use.
type Account struct {
	api        *api.Client
	config     Config
	own        atomic.Pointer[string] // the id of the key's own account, once Stripe has told it
	ownerDue   atomic.Bool            // a failure may have left it unknown
	refreshing chan struct{}          // holds a token during a refresh
	refreshed  chan []Issue           // the result of the latest refresh, for Watch
	newIssue   chan struct{}          // asks Watch for an inspection, which will report it
	spare      *rate.Limiter          // the reserve of reads: see Admit
	rechecks   *rate.Limiter          // the reads that Recheck may cause

	mu     sync.Mutex        // guards everything below
	read   time.Time         // of the latest inspection; zero if nothing is known
	meters map[string]*Meter // by event_name; if several have the same, the active one
	halt   *payload.Problem  // a problem of the account itself: the lane waits
	tried  time.Time         // of the latest inspection, also one that failed; zero if there was none
	failed error             // why it failed, if trying again may help
	wrong  bool              // the latest inspection has found errors
	badKey bool              // Stripe didn't know the key at the latest inspection
	list   []Meter           // the latest result of Meters
	listed time.Time         // when that was

	namesakes provider.Namesakes // of list

	histories []History            // see AddHistory
	pasts     map[string]meterPast // by event_name

	recheckAsked time.Time // of the latest Recheck of an event that its meter refuses
	outdated     time.Time // evidence against an event is stale if it was read before this
}

// Config says what to expect of an account.
type Config struct {
	Mode    payload.Mode
	Account string                         // the configured one, or ""
	Connect bool                           // Account is connected to the key's own
	Used    map[string]payload.MeterConfig // the configured meters, and the payload keys that they get
	Usage   []Use                          // the meters of raw usage; Used has their events too
	Counted []string                       // the meters that are meant to count events, whatever their values
	Stream  func(context.Context) string   // returns why Stripe refuses the meter event stream, or ""
	Sparing int                            // routine inspections are so many times rarer; 0 is 1
	Now     func() time.Time
}

// New returns an Account about which nothing is known yet.
func New(client *api.Client, config Config) *Account {
	if config.Now == nil {
		config.Now = time.Now
	}
	config.Sparing = max(config.Sparing, 1)
	return &Account{
		api: client, config: config, refreshing: make(chan struct{}, 1), refreshed: make(chan []Issue, 1),
		newIssue: make(chan struct{}, 1),
		pasts:    map[string]meterPast{},
		spare:    rate.NewLimiter(rate.Every(spareEvery*time.Duration(config.Sparing)), spareReads),
		rechecks: rate.NewLimiter(rate.Every(Stale), spareReads),
	}
}

// Owner returns the account that gets items which name none. It is "" if items must name one, or if it isn't known yet.
func (a *Account) Owner() string {
	if a.config.Connect {
		return ""
	}
	if own := a.own.Load(); own != nil {
		return *own
	}
	return a.config.Account
}

// IsNamed reports whether this is the account that an item names. An item that names none is for the key's own.
func (a *Account) IsNamed(named string) bool {
	if named == "" {
		return !a.config.Connect
	}
	return named == a.config.Account || named == a.Owner()
}

// Mode returns the mode of the key.
func (a *Account) Mode() payload.Mode { return a.config.Mode }

// Keys returns the payload keys with which events are sent to a meter.
func (a *Account) Keys(event string) payload.MeterConfig { return a.config.Used[event].WithDefaults() }

// Learn replaces what is known. If now is zero, nothing is known any more.
func (a *Account) Learn(meters []Meter, issues []Issue, now time.Time) {
	var halt *payload.Problem
	for _, f := range issues {
		switch f.Code {
		case "account_mismatch", "livemode_mismatch", "no_meters":
			halt = payload.Problemf(f.Code, "%s: %s", f.Detail, f.Hint)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.read, a.meters, a.halt = now, ByEvent(meters), halt
}

func (a *Account) lastRead() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.read
}
