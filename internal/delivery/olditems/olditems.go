// Package olditems keeps a billing provider's lane from sending old items (see machine.Age), and has the provider's sums
// clear them. They stay pending meanwhile, so they keep their places in line, and no other item waits for the provider's
// answer.
package olditems

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/machine"
)

// Lane is what a Keeper needs of its lane.
type Lane struct {
	Name     string
	Exporter exporter.Exporter
	Store    *machine.Store // with the lane's horizon
	Home     *homewatch.Watch
	Peers    *presence.Presence
	Log      *slog.Logger
	// Redact removes secrets from an error. It may be nil.
	Redact func(string) string
	// Sums reads the provider's sums, for the relay Owner in DB. Defaults to Exporter's, if that is a sums.Holder.
	Sums  sums.Source
	DB    sums.DB
	Owner string
	// Logger is the relay's, while Log names the lane.
	Logger *slog.Logger
	// Leaves says that another relay clears the lane's old items.
	Leaves bool
	// MayOverflow is machine.Age.MayOverflow.
	MayOverflow func(*machine.Item) bool
	// Sweep has the lane look for the items that were cleared.
	Sweep func()
}

// Keeper holds back a lane's old items, and clears them. A nil Keeper holds back nothing.
type Keeper struct {
	lane    Lane
	memory  time.Duration          // how long the provider remembers an identifier
	sums    sums.Clearer           // nil if the provider's sums can't be read
	found   chan struct{}          // has a token if the lane has handed back an old item
	failure atomic.Pointer[string] // why the provider can't be asked; nil if it can
	others  *otherDatabases        // nil unless this is the first of several databases
}

// oldDelay is how long an old item that was handed back isn't claimed again, at most. Clearing makes it due at once.
const oldDelay = 10 * time.Minute

// New returns nil unless the lane sends to a billing provider.
func New(lane Lane) (*Keeper, error) {
	billing, ok := lane.Exporter.(exporter.Billing)
	if !ok {
		return nil, nil
	}
	horizon := lane.Store.Policy().Horizon
	k := &Keeper{lane: lane, memory: horizon, found: make(chan struct{}, 1)}
	if remembers := billing.Remembers(); remembers > 24*time.Hour { // the default horizon is for a day
		k.memory = max(horizon, remembers-time.Hour)
	}
	source := lane.Sums
	if source == nil {
		holder, ok := lane.Exporter.(sums.Holder)
		if !ok {
			return k, nil
		}
		source = sums.Of(holder)
	}
	clearer, err := source.Clearer(sums.Lane{Name: lane.Name, DB: lane.DB, Owner: lane.Owner, Logger: lane.Logger})
	if err != nil {
		return nil, err
	}
	k.sums = clearer
	k.others = newOtherDatabases(clearer.Others())
	return k, nil
}

// ageIn returns the rule by which items become old in a history.
func (k *Keeper) ageIn(home machine.Home) machine.Age {
	return machine.Age{Memory: k.memory, Absent: home.Absent, LostUntil: home.LostUntil, MayOverflow: k.lane.MayOverflow}
}

// Holds returns the outcome of an item that is too old to be sent.
func (k *Keeper) Holds(it *machine.Item) (_ exporter.Outcome, held bool) {
	// If this database has sent it, and may not repeat that, the item is uncertain in any case.
	if k == nil || it.PastHorizon && !it.Untried {
		return exporter.Outcome{}, false
	}
	usage := func() (used time.Time, bills bool) {
		if k.sums == nil {
			return time.Time{}, true
		}
		return k.sums.Bills(it)
	}
	used := func() time.Time { at, _ := usage(); return at }
	age := k.ageIn(machine.Home{Absent: it.Absent, LostUntil: it.LostUntil})
	why := "another copy of the database, or another reporting job, may already have sent this item, " +
		"so sending it could bill it twice"
	if !age.Old(age.Exposed(it, used), it.ClaimedAt) {
		if !age.LostRoute(it, used) {
			return exporter.Outcome{}, false
		}
		why = "this item may have gone to the meter event stream before the database lost commits, " +
			"so the regular API could bill it twice"
	}
	if _, bills := usage(); !bills { // the exporter refuses it, or it cancels another item
		return exporter.Outcome{}, false
	}
	if k.sums == nil {
		return exporter.Outcome{Kind: exporter.Uncertain, Health: exporter.NotCalled, Code: machine.CodeUnverified, Detail: why}, true
	}
	select {
	case k.found <- struct{}{}:
	default:
	}
	return exporter.Outcome{
		Kind:   exporter.Retry,
		Health: exporter.NotCalled,
		Cost:   machine.Unsent,
		After:  max(min(oldDelay, k.memory/8), time.Nanosecond),
		Wait:   machine.Wait{Reason: machine.CodeAwaitingSums},
		Code:   machine.CodeAwaitingSums,
		Detail: why + ". Relays check the provider's sums first: act only if weir queue lists it",
	}, true
}

// Waits returns why old items wait, or "".
func (k *Keeper) Waits() string {
	if k != nil {
		if why := k.failure.Load(); why != nil {
			return *why
		}
		if k.others != nil {
			if why := k.others.failure.Load(); why != nil {
				return *why
			}
		}
	}
	return ""
}

// awaitTurn waits until the lane may send from this database. It returns false if ctx ends first.
func (k *Keeper) awaitTurn(ctx context.Context) bool {
	return k.lane.Home.Wait(ctx) != nil && k.lane.Peers.Await(ctx, k.lane.Name, func() {})
}
