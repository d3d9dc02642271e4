package torture

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/machine"
)

// Plan is everything that a seed decides.
type Plan struct {
	Seed   uint64
	At     time.Time // of the usage
	Relays int
	Order  machine.Order
	Pooler string // mode of the PgBouncer before the relays; "" without one
	Stream bool   // send all by the meter event stream, and not only what would wait
	Live   bool   // the mode of the keys and the items is live, not test
	// Snapshot keeps an old snapshot open during the strikes.
	Snapshot bool
	// Poisoned is the number of customers for whom the provider always fails.
	Poisoned int
	Bulk     int // items of the one large transaction
	// Attempts and Horizon belong to the policy. Most runs never reach them; a few seeds make them short.
	Attempts int
	Horizon  time.Duration
	// Local lets the relays commit without waiting for standbys, so that they see commits for which the producers still
	// wait.
	Local     bool
	Trial     Trial
	Producers [][]Transaction
	Moods     []fault.Rule // of the provider, from the end of the trial on
	Tracks    [][]Strike   // tracks run at the same time, the strikes of a track one after the other

	BadDay *BadDay       // nil unless this is the plan of a seed's second part, which has no producers, moods and tracks
	Every  time.Duration // the setting of the meter on the bad day usageGathers; otherwise 0

	Blow    string // its kind in a plan of make chaos; "" in others, which have none of the following
	Days    int    // how many pass
	Calls   int    // concurrency of a relay; 0 is weir's default
	Deleted bool   // the provider doesn't know the first customer
}

// Strike is one fault.
type Strike struct {
	Kind  string
	Pause time.Duration // before it
	Relay int           // the relay that it hits, if it hits one
	For   time.Duration // duration, if it varies
	N     int           // amount, if it varies
}

func (s Strike) String() string {
	return fmt.Sprintf("%s relay=%d for=%v n=%d", s.Kind, s.Relay, s.For, s.N)
}

// The policy of all runs: short enough that items of a crashed relay are soon free again, and long enough that a
// machine under load still sends within a lease.
const (
	lease       = 1500 * time.Millisecond
	callTimeout = 500 * time.Millisecond
	backoffBase = 40 * time.Millisecond
	backoffCap  = 400 * time.Millisecond
	longHorizon = 10 * time.Minute // no run reaches it
)

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }

// dealt selects the seed's case from all. Rare cases are not left to chance: a cycle has each strike, order, connection
// and fault at least once. The numbers of cases share no factor, so that later cycles have other combinations.
func dealt[T any](seed uint64, all ...T) T { return all[seed%uint64(len(all))] }

// These kinds put conditions on the plan.
const (
	freezeHolder = "freeze-holder"
	copyDatabase = "copy"
)

// These are the kinds from which a track draws.
var (
	processStrikes = []string{
		"kill", "kill", "stop", "freeze", freezeHolder,
		"kill-after-enqueue", "kill-after-claim", "kill-after-request", "kill-after-taken", "kill-after-answer",
		"kill-after-settle", "kill-before-status", "outage", "slow-provider",
	}
	databaseStrikes = []string{
		"crash-postgres", "kill-postgres", "terminate-pool", "terminate-walsender", "cut-pool", "cut-stream",
		"hold-pool", "hold-stream", "swallow-pool", "swallow-stream", "half-pool", "half-stream", "cut-message-pool",
		"cut-message-stream", "delay", "drop-slot", "steal-slot", "lose-slot", "late-visibility", "long-transaction",
	}
	usageStrikes       = []string{"kill-in-cut", "flush", "trim", "kill-in-cut"}
	applicationStrikes = []string{"bulk-write"}
	operatorStrikes    = []string{"requeue", "recover", copyDatabase, "abandon", "next-day", "mend", "hold", "recover-by-proof"}
)

// cycle is how many seeds in a row include everything that is dealt, except for badDays.
const cycle = 20

// Round is how many seeds in a row also include each of badDays, in a busy lane and in a quiet one.
const Round = max(cycle, 2*uint64(len(badDays)))

func (p *Plan) deal() {
	p.Order = dealt(p.Seed, machine.BestEffort, machine.PerKey, machine.BestEffort, machine.PerSource, machine.BestEffort, machine.StopTheLine)
	p.Pooler = dealt(p.Seed, "", "session", "", "transaction", "")
	p.Stream = dealt(p.Seed, false, false, true, false, false, false, false)
	p.Snapshot = p.Seed%13 < 7
	p.Poisoned = dealt(p.Seed, 0, 0, 0, 0, customers/2, 0, 0, 0, 1, 0, 0)
	// The queue holds 8,192 wakes: the relay has to find any further items in another way.
	p.Bulk = dealt(p.Seed, 0, 0, 0, 10000, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3000, 0, 0)
	if p.Order == machine.StopTheLine {
		p.Bulk, p.Poisoned = 0, 0 // one item is sent at a time, and none past a customer whose calls fail
	}
	if p.Order == machine.StopTheLine {
		p.Horizon = max(p.Horizon, 12*time.Second) // the line must get far within one clearance of old items
	}
	if p.Stream {
		p.Poisoned = 0 // a batch contains items of all customers
	}
	if p.Bulk > 0 {
		p.Horizon = longHorizon // its items would become old, and asking about a thousand customers takes minutes
	}
}

// track picks strikes of some kinds: one that is dealt, and up to more others at random.
func (p *Plan) track(r *rand.Rand, kinds []string, more int) (track []Strike) {
	if len(kinds) == 0 {
		return nil
	}
	track = append(track, p.strike(r, dealt(p.Seed, kinds...)))
	for range r.IntN(more + 1) {
		track = append(track, p.strike(r, kinds[r.IntN(len(kinds))]))
	}
	return track
}

func (p *Plan) strike(r *rand.Rand, kind string) Strike {
	if kind == freezeHolder {
		p.Relays = max(p.Relays, 2) // the other one takes over the frozen one's items
	}
	if kind == copyDatabase {
		p.Horizon = longHorizon // items from the original count as attempted: with a short horizon, all would be held
	}
	return Strike{
		Kind:  kind,
		Pause: upTo(r, 400*time.Millisecond),
		Relay: r.IntN(p.Relays),
		For:   50*time.Millisecond + upTo(r, 700*time.Millisecond),
		N:     1 + r.IntN(4000),
	}
}

// draw returns the plan of a seed, with usage of the time at, except for what the options set.
func draw(seed uint64, at time.Time, o Options) *Plan {
	r := rand.New(rand.NewPCG(seed, 0x77656972))
	p := &Plan{
		Seed:     seed,
		At:       at,
		Relays:   pick(r, 1, 1, 2, 2, 2, 3),
		Attempts: pick(r, 20, 20, 20, 20, 4),
		Horizon:  pick(r, longHorizon, longHorizon, 4*time.Second, 4*time.Second),
		Local:    r.IntN(2) == 0,
	}
	p.deal()
	if o.Relays > 0 {
		p.Relays = o.Relays
	}
	p.dealTrial(o.Strikes)
	if o.Strikes != nil {
		p.Poisoned = 0 // otherwise the findings might come from them
	}
	p.Producers = p.drawProducers(r)
	p.Moods = drawMoods(r)
	p.Tracks = [][]Strike{
		p.track(r, among(processStrikes, o.Strikes), 2),
		p.track(r, among(databaseStrikes, o.Strikes), 2),
		p.track(r, among(operatorStrikes, o.Strikes), 1),
		p.track(r, among(usageStrikes, o.Strikes), 3),
		p.track(r, among(applicationStrikes, o.Strikes), 1),
	}
	return p
}

// among returns the cases that kinds names, or all if it names none.
func among(all, kinds []string) []string {
	if len(kinds) == 0 {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(kind string) bool { return !slices.Contains(kinds, kind) })
}

// drawMoods picks the provider's constant faults: none, or a few at once.
func drawMoods(r *rand.Rand) []fault.Rule {
	all := []fault.Rule{
		{Name: "reset before", Action: fault.Action{Kind: fault.Reset, When: fault.Before}},
		{Name: "reset after", Action: fault.Action{Kind: fault.Reset, When: fault.After}},
		{Name: "500 before", Action: fault.Action{Kind: fault.Fail, When: fault.Before}},
		{Name: "500 after", Action: fault.Action{Kind: fault.Fail, When: fault.After}},
		{Name: "503 of a proxy", Action: fault.Action{Kind: fault.Status, Status: http.StatusServiceUnavailable, HTML: true, When: pick(r, fault.Before, fault.After)}},
		{Name: "429", Action: fault.Action{Kind: fault.RateLimit}},
		{Name: "lock timeout", Action: fault.Action{Kind: fault.LockTimeout}},
		{Name: "409", Action: fault.Action{Kind: fault.Conflict}},
		{Name: "hang before", Action: fault.Action{Kind: fault.Hang, When: fault.Before}},
		{Name: "hang after", Action: fault.Action{Kind: fault.Hang, When: fault.After}},
		{Name: "truncated", Action: fault.Action{Kind: fault.Truncate, When: fault.After}},
		{Name: "empty", Action: fault.Action{Kind: fault.Empty, When: fault.After}},
		{Name: "refused", Action: fault.Action{Kind: fault.Refuse}},
		{Name: "slow", Action: fault.Action{Kind: fault.Delay, Delay: upTo(r, callTimeout*9/10), When: fault.After}},
	}
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	moods := all[:r.IntN(4)]
	for i := range moods {
		moods[i].Match.Probability = pick(r, 0.005, 0.02, 0.08)
	}
	return moods
}

// Trial is a trouble that weir has to handle in a certain way and in time. A strike or a fault of the provider would
// excuse a miss, so a trial comes before them. Its items are part of the run's final check like all others.
type Trial struct {
	Kind string // "" if the plan has none
	Busy bool   // other customers' items flow meanwhile; otherwise the lane has nothing else
}

// The kinds of trials.
const (
	failingCustomers = "failing-customers"
	refusedOutcome   = "refused-outcome"
	unseenOriginal   = "unseen-original"
	rollingDeploy    = "rolling-deploy"
	nullStandby      = "null-standby"
)

var trials = []string{failingCustomers, refusedOutcome, unseenOriginal, rollingDeploy, nullStandby}

// dealTrial deals each kind once on a quiet lane and once on a busy one in a cycle. If only names kinds, every seed has
// one of the trials among them.
func (p *Plan) dealTrial(only []string) {
	var all []Trial
	if len(only) == 0 {
		all = make([]Trial, cycle-1-2*len(trials))
	}
	for _, kind := range among(trials, only) {
		all = append(all, Trial{Kind: kind}, Trial{Kind: kind, Busy: true})
	}
	if len(all) == 0 {
		return
	}
	if p.Trial = dealt(p.Seed, all...); p.Trial.Kind == "" {
		return
	}
	p.Horizon = longHorizon
	if p.Order == machine.StopTheLine { // there one item is meant to stop all others
		p.Order = machine.PerKey
	}
	switch p.Trial.Kind {
	case failingCustomers:
		p.Stream = false // a batch contains items of all customers
	case nullStandby:
		p.Live, p.Relays = true, max(p.Relays, 2)
	case rollingDeploy:
		p.Relays = max(p.Relays, 2)
	}
}

// failing returns the customers for whom the provider fails until the end.
func (p *Plan) failing() []string {
	if p.Blow != "" && (p.Poisoned > 0 || p.Deleted) {
		return []string{"cus_0"}
	}
	return nil
}

// mark returns what tells an item on the ledger. In a plan with a blow, values are unique, so the judge needn't trust
// weir's identifiers.
func (p *Plan) mark(identifier, value string) string {
	if p.Blow != "" {
		return value
	}
	return identifier
}

// longLease is the lease in a plan with a blow: twice the timeout of a call, which may last through a failover.
const longLease = 8 * time.Second
