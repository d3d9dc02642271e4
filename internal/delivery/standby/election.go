package standby

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/delivery/takeover"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

const (
	// renewEvery is how often a sender with items renews its row. It counts as silent if its row is older than silentAfter.
	renewEvery  = 1500 * time.Millisecond
	silentAfter = 3 * time.Second
	// lookOften is how often a standby checks its rivals while the lane has items. A sender does so every lookUsually.
	lookOften   = 250 * time.Millisecond
	lookUsually = time.Second
	// patience is how long calls may fail or hang before the sender checks the destination, and how long a check may take.
	patience = 5 * time.Second
	// headStart is how long the sender has to resume after an outage that has also failed the standby's checks.
	headStart = 10 * time.Second
)

// Lane is what an Election needs of its lane.
type Lane interface {
	// Busy reports whether the lane sends items, or has some that it should.
	Busy() bool
	// Failing reports whether calls are in flight or fail, and when one last succeeded.
	Failing() (failing bool, succeeded time.Time)
	// MayClaim reports whether the database lets this relay claim.
	MayClaim() bool
	// HasDue asks the database whether an item is due that this relay could send.
	HasDue(ctx context.Context) (bool, error)
	// Check returns nil if the destination would take items from this relay.
	Check(ctx context.Context) error
	// OverflowUnreached returns how long items have waited because this relay can't reach the provider's stream, or 0.
	OverflowUnreached() time.Duration
	// CheckOverflow reports whether it can reach that stream now.
	CheckOverflow(ctx context.Context) bool
	// Streaming reports whether this relay reads the WAL.
	Streaming() bool
	// StandbyChanged is called after StandsBy has changed.
	StandbyChanged()
}

// Config is what New needs.
type Config struct {
	Name  string // of the lane
	Lane  Lane
	Slot  string // the replication slot that the relay reads if it can; "" if it only polls
	DB    machine.DB
	Peers *presence.Presence
	Log   *slog.Logger
}

// Election knows whether this relay sends a lane or stands by. It is safe for concurrent use. A nil Election always sends.
type Election struct {
	config Config
	wake   chan struct{}

	mu       sync.Mutex
	offer    *home.Bid // this relay's bid; nil unless the relay runs; never changed, only replaced
	rivals   []rival   // as this relay found them at its latest report to weir.relays
	changed  bool      // rivals has changed since the last step
	reported bool      // Saw has been called since Join
	standsBy bool
	sawItems time.Time

	// Only the job uses the following.
	failingSince time.Time // since when none of this sender's calls has succeeded
	failedAt     time.Time // when a check last failed
	nextCheck    time.Time
	dueSince     time.Time // since when items have been due while the sender is silent, or zero

	overflowFailed    bool // at the standby's latest check of the provider's stream
	nextOverflowCheck time.Time
}

// New returns an Election. The relay takes part in it once Join is called.
func New(c Config) *Election { return &Election{config: c, wake: make(chan struct{}, 1)} }

// Join makes the relay a rival of the others. Call it before the relay's first report to weir.relays.
func (e *Election) Join() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.offer = &home.Bid{Slot: e.config.Slot}
}

// Leave lets the next relay send at once, while this one finishes its calls.
func (e *Election) Leave() {
	if e == nil {
		return
	}
	e.mu.Lock()
	awaited := len(e.rivals) > 0
	e.offer = nil
	e.rivals = nil
	e.reported = false
	e.standsBy = false
	e.mu.Unlock()
	if awaited {
		e.config.Peers.Hurry()
	}
}

// Offer returns the bid that the relay should publish in its row of weir.relays, or nil.
func (e *Election) Offer() *home.Bid {
	if e == nil {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.offer
}

// StandsBy reports whether another relay sends the lane.
func (e *Election) StandsBy() bool {
	if e == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.standsBy
}

// SawItems tells a standby that the lane may have items, which somebody has to send.
func (e *Election) SawItems() {
	e.mu.Lock()
	e.sawItems = time.Now()
	e.mu.Unlock()
	e.notify()
}

// Watches reports whether the relay is a standby, and has recently seen items in the lane.
func (e *Election) Watches() bool {
	if e == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.standsBy && time.Since(e.sawItems) < 2*lookUsually
}

func (e *Election) notify() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// Saw records the relays that this relay found when it reported to weir.relays. That list doesn't show which of them are
// dead, so only the first call decides whether this relay stands by. Later calls wake the job, which checks.
func (e *Election) Saw(me home.Relay, others []home.Relay) {
	if e == nil {
		return
	}
	var rivals []rival
	for _, other := range others {
		if r, isRival := rivalOf(other.Owner, other.StartedAt, other.Lanes[e.config.Name], me.Lanes[e.config.Name]); isRival {
			rivals = append(rivals, r)
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.offer == nil {
		return
	}
	if !e.reported {
		_, e.standsBy = senderAmong(rival{startedAt: me.StartedAt, Bid: *e.offer}, rivals)
	}
	if !slices.EqualFunc(rivals, e.rivals, rival.same) {
		e.changed = true
		e.notify()
	}
	e.rivals = rivals
	e.reported = true
}

// Job returns the background job that runs the election.
func (e *Election) Job() job.Job {
	return job.Paced(job.Job{Wake: e.wake, Least: lookOften}, e.step)
}

// step looks at the rivals if there is a reason to, and returns the pause until the next step.
func (e *Election) step(ctx context.Context) time.Duration {
	e.mu.Lock()
	alone, changed, standsBy := len(e.rivals) == 0, e.changed, e.standsBy
	e.changed = false
	e.mu.Unlock()
	if !standsBy {
		if alone {
			e.setUnable(false)
			return job.Never
		}
		e.setUnable(e.isUnable(ctx))
		noOverflow := e.config.Lane.OverflowUnreached() >= patience
		e.change(func(offer *home.Bid) { offer.NoOverflow = noOverflow })
		if !changed && !e.config.Lane.Busy() {
			return lookUsually
		}
	}
	pause, err := e.look(connect.Patient(ctx, false))
	if err != nil {
		e.config.Log.Debug("the lane's sender is unknown", "error", err) // the relay's other checks report the cause
		return lookUsually
	}
	return pause
}

// look reads the rivals, and finds out who sends.
func (e *Election) look(ctx context.Context) (pause time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	self, offer := e.config.Peers.Self(), e.Offer()
	rows, err := takeover.ReadRelays(ctx, e.config.DB, self.StartedAt)
	if err != nil || offer == nil {
		return lookUsually, err
	}
	var rivals []rival
	for _, row := range rows {
		r, isRival := rivalOf(row.Owner, row.StartedAt, row.Lanes[e.config.Name], self.Lanes[e.config.Name])
		if isRival && !row.LockIsFree && !row.StartedAt.Equal(self.StartedAt) {
			rivals = append(rivals, r)
		}
	}
	silenceOf := func(startedAt time.Time) time.Duration {
		if i := slices.IndexFunc(rows, func(r takeover.Relay) bool { return r.StartedAt.Equal(startedAt) }); i >= 0 {
			return rows[i].Silence
		}
		return 0
	}
	sender, found := senderAmong(rival{startedAt: self.StartedAt, Bid: *offer}, rivals)
	if found {
		e.standBy(sender)
		return e.watch(ctx, sender, silenceOf(sender.startedAt) > silentAfter)
	}
	e.send("the previous sender has stopped")
	if silenceOf(self.StartedAt) >= renewEvery && e.config.Lane.Busy() {
		err = e.config.Peers.Renew(ctx)
	}
	return lookUsually, err
}

// isUnable reports whether the sender should leave the lane to a relay that can do the work.
func (e *Election) isUnable(ctx context.Context) bool {
	if !e.config.Lane.MayClaim() {
		return true
	}
	now := time.Now()
	failing, succeeded := e.config.Lane.Failing()
	if !failing || e.failingSince.IsZero() || succeeded.After(e.failingSince) {
		e.failingSince = now
		return false
	}
	if now.Sub(e.failingSince) >= patience && !now.Before(e.nextCheck) {
		if e.check(ctx) {
			e.failingSince = time.Now() // the destination works, so the failing items are at fault
		}
		e.nextCheck = time.Now().Add(3 * patience) // the lane has probes of its own
	}
	return e.failedAt.After(e.failingSince)
}

// check reports whether the destination passes a check.
func (e *Election) check(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := e.config.Lane.Check(ctx)
	if err != nil {
		e.config.Log.Debug("this relay can't send the lane", "error", err)
		e.failedAt = time.Now()
	}
	return err == nil
}

// watch makes this standby the sender if the current sender can't do the work, or if this relay would send items sooner.
func (e *Election) watch(ctx context.Context, sender rival, silent bool) (pause time.Duration, err error) {
	due := false
	if silent {
		if due, err = e.config.Lane.HasDue(ctx); err != nil {
			return 0, err
		}
	}
	switch {
	case !due:
		e.dueSince = time.Time{}
	case e.dueSince.IsZero():
		e.dueSince = time.Now()
	}
	readsWAL := e.config.Lane.Streaming() && (sender.Slot == "" || sender.Slot == e.config.Slot)
	offer := e.Offer()
	leftForOverflow := offer != nil && offer.NoOverflow && !sender.NoOverflow
	why := ""
	awaitsOverflow := false
	switch {
	case sender.Unable:
		why = "the previous sender can't send"
	case due && time.Since(e.dueSince) >= silentAfter:
		why = "the previous sender has stopped reporting"
	case readsWAL:
		why = "this relay reads the WAL"
		awaitsOverflow = leftForOverflow && !e.reachesOverflow(ctx)
	case sender.NoOverflow:
		why = "the previous sender can't reach the provider's stream"
		awaitsOverflow = !e.reachesOverflow(ctx)
	}
	switch {
	case why != "" && !awaitsOverflow && e.isAble(ctx):
		e.change(func(offer *home.Bid) { *offer = home.Bid{Term: sender.Term + 1, Slot: offer.Slot} })
		e.send(why)
	case e.Watches() && !silent:
		return lookOften, nil
	case why != "": // no poll wakes a standby that reads the WAL
		return patience, nil
	case !due:
		return job.Never, nil
	}
	return lookUsually, nil
}

// isAble reports whether this standby could deliver items. If its checks have just failed, the destination may have been
// down for all relays, so the sender first gets time to resume.
func (e *Election) isAble(ctx context.Context) bool {
	if time.Now().Before(e.nextCheck) || !e.config.Lane.MayClaim() {
		return false
	}
	switch {
	case !e.check(ctx):
		e.nextCheck = time.Now().Add(patience)
	case time.Since(e.failedAt) < patience+headStart:
		e.nextCheck = time.Now().Add(headStart)
	default:
		return true
	}
	return false
}

// reachesOverflow reports whether this standby can reach the provider's stream. After a failed check, two checks in a row
// must pass, since the stream may have been down for all relays.
func (e *Election) reachesOverflow(ctx context.Context) bool {
	if time.Now().Before(e.nextOverflowCheck) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	failedBefore := e.overflowFailed
	e.overflowFailed = !e.config.Lane.CheckOverflow(ctx)
	e.nextOverflowCheck = time.Now().Add(patience)
	return !e.overflowFailed && !failedBefore
}

func (e *Election) setUnable(unable bool) { e.change(func(offer *home.Bid) { offer.Unable = unable }) }

// change edits this relay's bid. If the bid then differs, the relay publishes it at once.
func (e *Election) change(edit func(*home.Bid)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.offer == nil {
		return
	}
	offer := *e.offer
	edit(&offer)
	if offer != *e.offer {
		e.offer = &offer
		e.config.Peers.Hurry()
	}
}

func (e *Election) send(why string) {
	if e.become(false) {
		e.config.Log.Info("this relay sends the lane", "since", why)
		e.failingSince = time.Time{}
		e.dueSince = time.Time{}
		e.setUnable(false)
	}
}

func (e *Election) standBy(sender rival) {
	if e.become(true) {
		e.config.Log.Info("another relay sends the lane (see the attribute relay); this one stands by", "relay", sender.owner)
	}
}

// become makes the relay a standby or the sender, and reports whether its role has changed.
func (e *Election) become(standby bool) bool {
	e.mu.Lock()
	changes := e.standsBy != standby && e.offer != nil
	if changes {
		e.standsBy = standby
	}
	e.mu.Unlock()
	if changes {
		e.config.Lane.StandbyChanged()
	}
	return changes
}
