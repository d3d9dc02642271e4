package relay

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/olditems"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/standby"
	"github.com/weir-relay/weir/machine"
)

// lane delivers one exporter's items. It connects three parts, and starts and stops them:
//
//	due ──Next──▶ claimer ──send──▶ sender ──add──▶ settler
//	              one goroutine     a goroutine     one goroutine
//	                                for each call
//
// ORDER: the lane waits for free slots and rate-limit tokens, then claims, then calls, then settles. Wakes that arrive
// during a claim form the next claim, and outcomes that arrive during a settle form the next settle. So batches grow
// with the load, and nothing waits for a batch to fill. Only for a fast receiver may items be claimed before their
// slots are free: see sender_ahead.go.
type lane struct {
	*laneShared
	claimer *claimer
	sender  *sender
	settler *settler

	lastCheck atomic.Pointer[laneCheck] // set by the periodic health check; nil if the last one failed
	passing   sync.Mutex                // held by Pass and Drain
	bills     atomic.Bool               // the items are billed, according to the settings or weir.lane_controls
}

// laneShared is what all parts of a lane use. No field changes after newLane, and each is safe for concurrent use.
type laneShared struct {
	*relayShared
	name    string
	order   machine.Order
	limits  exporter.Limits // with Batch 1 if items have keys
	routing machine.Routing // without its Overflow
	store   *machine.Store  // for reads and the lane's policy; claims and settles use home's store
	log     *slog.Logger
	packs   bool // the lane sends to a billing provider, so its finished items go to weir.packs

	due       *due.Lane      // which items to claim
	flow      *schedule.Flow // how many items may be claimed and sent, and whether the lane is paused
	refused   *refusedRows   // items that the database refuses to claim or settle
	hangs     hangGuard      // ends claims and settles that hang
	progress  *laneProgress
	observers *observers // make metrics, hooks, the log and the status from the lane's events

	pause    operatorPause     // by weir pause
	election *standby.Election // elects the one relay that sends this lane; nil if several may send at once
}

// relayShared is what a lane gets from its relay.
type relayShared struct {
	config   Config
	home     *homewatch.Watch   // says which copy of the database this is, and has the store for it
	peers    *presence.Presence // the other relays; nil in some tests
	trouble  *troubles          // the steps that fail
	dueLanes *due.Lanes         // finds the due items of all lanes

	// attemptsSet says that the user has chosen Policy.MaxAttempts. The limit then also applies to an item that fails
	// while no other item shows whether the provider is down.
	attemptsSet bool
}

func newLane(c LaneConfig, relay *relayShared, store *machine.Store, o *observers) (*lane, error) {
	limits := c.Exporter.Limits()
	if _, keyed := c.Exporter.(exporter.Keyed); keyed {
		limits.Batch = 1
	}
	ties := relay.config.ties().Lanes[c.Name]
	flow := schedule.NewSharedFlow(limits, cmp.Or(ties.Rate, schedule.NewRate(limits.Rate)))
	if elastic, ok := c.Exporter.(exporter.Elastic); ok && elastic.Stretches() {
		flow.Stretch()
	}
	log := relay.config.Logger.With("lane", c.Name)
	shared := &laneShared{
		relayShared: relay,
		name:        c.Name,
		order:       c.Order,
		limits:      limits,
		store:       store.Within(cmp.Or(c.Horizon, store.Policy().Horizon)),
		log:         log,
		flow:        flow,
		refused:     newRefusedRows(),
		hangs:       hangGuard{mark: rand.Text(), log: log},
		progress:    newLaneProgress(),
		observers:   o,
	}
	var stream exporter.Overflow
	if routed, ok := c.Exporter.(exporter.Routed); ok {
		shared.routing.Usual, stream = routed.Routes()
	}
	var mayOverflow func(*machine.Item) bool
	// An ordered lane can't overflow, since batches may overtake each other.
	if stream != nil && !shared.ordered() {
		shared.routing.MayOverflow = true
		mayOverflow = stream.MayTake
	}
	old, err := olditems.New(olditems.Lane{
		Name:        c.Name,
		Exporter:    c.Exporter,
		Store:       shared.store,
		Home:        relay.home,
		Peers:       relay.peers,
		Log:         log,
		Redact:      relay.config.Redact,
		Sums:        ties.Sums,
		DB:          beginner{relay.config.Pool},
		Owner:       relay.config.Owner,
		Logger:      relay.config.Logger,
		Leaves:      ties.LeavesOld,
		MayOverflow: mayOverflow,
		Sweep:       func() { shared.due.Sweep(due.OldItemsCleared) },
	})
	if err != nil {
		return nil, err
	}
	shared.packs = old != nil
	l := &lane{laneShared: shared}
	l.bills.Store(c.bills())
	l.settler = newSettler(shared, c)
	l.sender = newSender(shared, c.Exporter, old, l.settler)
	if shared.routing.MayOverflow {
		l.sender.overflow = newOverflow(l.sender, stream)
	}
	l.claimer = newClaimer(shared, l.sender, l.settler)
	l.due = l.addTo(relay.dueLanes)
	l.election = l.newElection(c.Exporter)
	return l, nil
}

// run delivers until ctx ends. Then it hands back unsent items, waits up to grace for calls in flight, and writes their
// outcomes.
func (l *lane) run(ctx context.Context, grace time.Duration) settleTally {
	return l.work(ctx, grace, false, l.claimer.run)
}

// work is like run, but the caller provides the loop that claims. ctx must have ended when that loop returns. awaited
// says that the loop waits for outcomes to be saved, so the settler shouldn't delay them.
func (l *lane) work(ctx context.Context, grace time.Duration, awaited bool, claims func(ctx, sending context.Context)) settleTally {
	l.progress.begin()
	// Claims and calls may outlive ctx by grace, and settles by twice that. Claims aren't cancelled at once, because a
	// cancelled claim could have leased items that no relay knows about.
	sending, stopSending := context.WithCancelCause(context.WithoutCancel(ctx))
	settling, stopSettling := context.WithCancel(connect.Patient(context.WithoutCancel(ctx), false))
	noMoreOutcomes := make(chan struct{})
	settled := make(chan settleTally, 1)
	var goroutines crash.Group
	goroutines.Go(func() { settled <- l.settler.run(settling, noMoreOutcomes, awaited) })
	goroutines.Go(func() {
		<-ctx.Done()
		wait(settling, grace)
		stopSending(errors.New("the relay is shutting down"))
		wait(settling, grace)
		stopSettling()
	})

	l.sender.start()
	claims(ctx, sending)
	l.sender.stop()
	inFlight := l.sender.awaitIdle(settling)
	close(noMoreOutcomes)
	tally := <-settled
	tally.givenUp += inFlight
	stopSettling()
	goroutines.Wait()
	return tally
}

// ordered reports whether the lane has an ordering policy, under which an item may wait for earlier ones.
func (l *laneShared) ordered() bool { return l.order != "" && l.order != machine.BestEffort }

// withHorizon returns store with the lane's horizon, or nil if store is nil.
func (l *laneShared) withHorizon(store *machine.Store) *machine.Store {
	if store == nil {
		return nil
	}
	return store.Within(l.store.Policy().Horizon)
}

// claimant describes this relay and lane to the store.
func (l *laneShared) claimant() machine.Claimer {
	c := machine.Claimer{Exporter: l.name, Owner: l.config.Owner, Order: l.order, Bytes: l.flow.PayloadsLeft(), Routing: l.routing}
	c.Bills = l.packs
	if l.peers != nil {
		c.Owner = l.peers.Self().Owner // no other relay has that name
		c.Scope, c.Others = l.peers.Scopes(l.name)
	}
	return c
}
