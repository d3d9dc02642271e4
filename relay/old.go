package relay

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// oldItems keeps a billing provider's lane from sending old items (see machine.Age), and has the provider's sums clear
// them. They stay pending meanwhile, so they keep their places in line, and no other item waits for the provider's answer.
type oldItems struct {
	memory  time.Duration
	records reconcile.Records      // nil if the provider's sums can't be read
	sums    *reconcile.Reconciler  // likewise
	found   chan struct{}          // has a token if the lane has handed back an old item
	failure atomic.Pointer[string] // why the provider can't be asked; nil if it can
	leaves  bool                   // another relay clears them
	others  *otherDatabases        // nil unless this is the first of several databases
}

// oldDelay is how long an old item that was handed back isn't claimed again, at most. Clearing makes it due at once.
const oldDelay = 10 * time.Minute

// newOldItems returns nil unless the lane sends to a billing provider.
func newOldItems(lc LaneConfig, horizon time.Duration, rc reconcile.Config) (*oldItems, error) {
	e := lc.Exporter
	billing, ok := e.(exporter.Billing)
	if !ok {
		return nil, nil
	}
	o := &oldItems{memory: horizon, found: make(chan struct{}, 1)}
	if remembers := billing.Remembers(); remembers > 24*time.Hour { // the default horizon is for a day
		o.memory = max(horizon, remembers-time.Hour)
	}
	source, ok := e.(reconcile.Source)
	if !ok {
		return o, nil
	}
	var err error
	o.records, rc.Records = source.Sums(), source.Sums()
	o.sums, err = reconcile.New(rc)
	o.leaves, o.others = lc.LeavesOld, newOtherDatabases(rc)
	return o, err
}

// holds returns the outcome of an item that is too old to be sent. It may change it.FirstAttempt.
func (o *oldItems) holds(it *machine.Item) (_ exporter.Outcome, held bool) {
	// If this database has sent it, and may not repeat that, the item is uncertain in any case.
	if o == nil || it.PastHorizon && !it.Untried {
		return exporter.Outcome{}, false
	}
	usage := func() (reconcile.Usage, bool) {
		if o.records == nil {
			return reconcile.Usage{}, true
		}
		return o.records.Usage(it)
	}
	age := machine.Age{Memory: o.memory, Absent: it.Absent}
	if !age.Old(age.Exposed(it, func() time.Time { u, _ := usage(); return u.At }), it.ClaimedAt) {
		return exporter.Outcome{}, false
	}
	if u, sendable := usage(); !sendable || u.Cancels != nil { // the exporter refuses the first, and the second bills nothing
		return exporter.Outcome{}, false
	}
	const why = "another copy of the database may have sent it, and the provider may have forgotten its identifier"
	if o.sums == nil {
		return exporter.Outcome{Kind: exporter.Uncertain, Health: exporter.NotCalled, Code: machine.CodeUnverified, Detail: why}, true
	}
	select {
	case o.found <- struct{}{}:
	default:
	}
	it.FirstAttempt = it.Untried // so that the hand-back undoes all of the claim
	outcome := handedBack(min(oldDelay, o.memory/8), why)
	outcome.Code = machine.CodeAwaitingSums
	return outcome, true
}

// waits returns why old items wait, or "".
func (o *oldItems) waits() string {
	if o != nil {
		if why := o.failure.Load(); why != nil {
			return *why
		}
		if o.others != nil {
			if why := o.others.failure.Load(); why != nil {
				return *why
			}
		}
	}
	return ""
}

// otherDatabases has a lane of the first database clear the old items of the others. Their own relays may not read the
// provider's sums, since those mean nothing without the total of all databases.
type otherDatabases struct {
	config   reconcile.Config
	looked   time.Time                        // when all were last searched for old items
	clearing map[string]*reconcile.Reconciler // by label, while a database has some
	failure  atomic.Pointer[string]           // as in oldItems
}

// newOtherDatabases returns nil unless rc is for the first of several databases.
func newOtherDatabases(rc reconcile.Config) *otherDatabases {
	if len(rc.Databases) < 2 || rc.Databases[0].Label != rc.Label {
		return nil
	}
	rc.Interval = cmp.Or(rc.Interval, reconcile.Defaults().Interval)
	return &otherDatabases{config: rc, clearing: map[string]*reconcile.Reconciler{}}
}

// waiting reports whether old items remain that the provider can be asked about.
func (o *otherDatabases) waiting() bool { return len(o.clearing) > 0 && o.failure.Load() == nil }
