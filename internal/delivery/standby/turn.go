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
	// renewEvery is how often a sender with items renews its row. It is silent after silentAfter.
	renewEvery  = 1500 * time.Millisecond
	silentAfter = 3 * time.Second
	// lookOften is the pause of a standby while items flow, and lookUsually that of a sender.
	lookOften   = 250 * time.Millisecond
	lookUsually = time.Second
	// patience is how long calls may fail or hang before the sender checks the destination, and how long a check may take.
	patience = 5 * time.Second
	// headStart is how long the sender has to resume after an outage that has also failed the standby's checks.
	headStart = 10 * time.Second
)

// Lane is what a Turn needs of its lane.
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
	// OverflowUnreached returns for how long items have waited since this relay can't reach the provider's stream, or 0.
	OverflowUnreached() time.Duration
	// CheckOverflow reports whether it can reach that stream now.
	CheckOverflow(ctx context.Context) bool
	// Streaming reports whether this relay reads the WAL.
	Streaming() bool
	// TurnChanged is called after StandsBy has changed.
	TurnChanged()
}

// Config is what New needs.
type Config struct {
	Name  string // of the lane
	Lane  Lane
	Slot  string // that the relay reads if it can; "" if it only polls
	DB    machine.DB
	Peers *presence.Presence
	Log   *slog.Logger
}

// Turn knows whether this relay sends a lane or stands by. It is safe for concurrent use. A nil Turn always sends.
type Turn struct {
	config Config
	wake   chan struct{}

	mu       sync.Mutex
	offer    *home.Turn // nil unless the relay runs; never changed, only replaced
	rivals   []rival    // by the latest report
	changed  bool       // those differ from the report before
	reported bool       // there has been one
	standsBy bool
	sawItems time.Time

	// Only the job uses the following.
	failingSince time.Time // the sender's calls have had no success since
	failedAt     time.Time // when a check last failed
	nextCheck    time.Time
	dueSince     time.Time // items have been due since, and the sender silent; zero if not

	overflowFailed    bool // at the standby's latest check of the provider's stream
	nextOverflowCheck time.Time
}

// New returns a turn that takes no part before Join.
func New(c Config) *Turn { return &Turn{config: c, wake: make(chan struct{}, 1)} }

// Join makes the relay a rival of the others. Call it before its first report.
func (t *Turn) Join() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.offer = &home.Turn{Slot: t.config.Slot}
}

// Leave lets the next relay send at once, while this one finishes its calls.
func (t *Turn) Leave() {
	if t == nil {
		return
	}
	t.mu.Lock()
	awaited := len(t.rivals) > 0
	t.offer = nil
	t.rivals = nil
	t.reported = false
	t.standsBy = false
	t.mu.Unlock()
	if awaited {
		t.config.Peers.Hurry()
	}
}

// Offer returns what the relay's row should say.
func (t *Turn) Offer() *home.Turn {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.offer
}

// StandsBy reports whether another relay sends the lane.
func (t *Turn) StandsBy() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.standsBy
}

// SawItems tells a standby that the lane may have items, which somebody has to send.
func (t *Turn) SawItems() {
	t.mu.Lock()
	t.sawItems = time.Now()
	t.mu.Unlock()
	t.notify()
}

// Watches reports whether the relay stands by while items flow.
func (t *Turn) Watches() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.standsBy && time.Since(t.sawItems) < 2*lookUsually
}

func (t *Turn) notify() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// Saw takes the relays that a report has found. That doesn't tell which are dead, so only the first one decides anything.
func (t *Turn) Saw(me home.Relay, others []home.Relay) {
	if t == nil {
		return
	}
	var rivals []rival
	for _, other := range others {
		if r, isRival := rivalOf(other.Owner, other.StartedAt, other.Lanes[t.config.Name], me.Lanes[t.config.Name]); isRival {
			rivals = append(rivals, r)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.offer == nil {
		return
	}
	if !t.reported {
		_, t.standsBy = senderAmong(rival{startedAt: me.StartedAt, Turn: *t.offer}, rivals)
	}
	if !slices.EqualFunc(rivals, t.rivals, rival.same) {
		t.changed = true
		t.notify()
	}
	t.rivals = rivals
	t.reported = true
}

// Job returns the job that passes the turn on.
func (t *Turn) Job() job.Job {
	return job.Paced(job.Job{Wake: t.wake, Least: lookOften}, t.step)
}

// step looks at the rivals if there is a reason to, and returns the pause until the next step.
func (t *Turn) step(ctx context.Context) time.Duration {
	t.mu.Lock()
	alone, changed, standsBy := len(t.rivals) == 0, t.changed, t.standsBy
	t.changed = false
	t.mu.Unlock()
	if !standsBy {
		if alone {
			t.setUnable(false)
			return job.Never
		}
		t.setUnable(t.isUnable(ctx))
		noOverflow := t.config.Lane.OverflowUnreached() >= patience
		t.change(func(offer *home.Turn) { offer.NoOverflow = noOverflow })
		if !changed && !t.config.Lane.Busy() {
			return lookUsually
		}
	}
	pause, err := t.look(connect.Patient(ctx, false))
	if err != nil {
		t.config.Log.Debug("the lane's sender is unknown", "error", err) // the relay's other checks report the cause
		return lookUsually
	}
	return pause
}

// look reads the rivals, and finds out who sends.
func (t *Turn) look(ctx context.Context) (pause time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	self, offer := t.config.Peers.Self(), t.Offer()
	rows, err := takeover.ReadRelays(ctx, t.config.DB, self.StartedAt)
	if err != nil || offer == nil {
		return lookUsually, err
	}
	var rivals []rival
	for _, row := range rows {
		r, isRival := rivalOf(row.Owner, row.StartedAt, row.Lanes[t.config.Name], self.Lanes[t.config.Name])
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
	sender, found := senderAmong(rival{startedAt: self.StartedAt, Turn: *offer}, rivals)
	if found {
		t.standBy(sender)
		return t.watch(ctx, sender, silenceOf(sender.startedAt) > silentAfter)
	}
	t.send("the other has stopped")
	if silenceOf(self.StartedAt) >= renewEvery && t.config.Lane.Busy() {
		err = t.config.Peers.Renew(ctx)
	}
	return lookUsually, err
}

// isUnable reports whether the sender should leave the lane to a relay that can do the work.
func (t *Turn) isUnable(ctx context.Context) bool {
	if !t.config.Lane.MayClaim() {
		return true
	}
	now := time.Now()
	failing, succeeded := t.config.Lane.Failing()
	if !failing || t.failingSince.IsZero() || succeeded.After(t.failingSince) {
		t.failingSince = now
		return false
	}
	if now.Sub(t.failingSince) >= patience && !now.Before(t.nextCheck) {
		if t.check(ctx) {
			t.failingSince = time.Now() // its items are at fault
		}
		t.nextCheck = time.Now().Add(3 * patience) // the lane has probes of its own
	}
	return t.failedAt.After(t.failingSince)
}

// check reports whether the destination passes a check.
func (t *Turn) check(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := t.config.Lane.Check(ctx)
	if err != nil {
		t.config.Log.Debug("this relay can't send the lane", "error", err)
		t.failedAt = time.Now()
	}
	return err == nil
}

// watch takes the turn if the sender doesn't do the work, or this relay would do it sooner.
func (t *Turn) watch(ctx context.Context, sender rival, silent bool) (pause time.Duration, err error) {
	due := false
	if silent {
		if due, err = t.config.Lane.HasDue(ctx); err != nil {
			return 0, err
		}
	}
	switch {
	case !due:
		t.dueSince = time.Time{}
	case t.dueSince.IsZero():
		t.dueSince = time.Now()
	}
	readsWAL := t.config.Lane.Streaming() && (sender.Slot == "" || sender.Slot == t.config.Slot)
	offer := t.Offer()
	leftForOverflow := offer != nil && offer.NoOverflow && !sender.NoOverflow
	why := ""
	awaitsOverflow := false
	switch {
	case sender.Unable:
		why = "the other can't send"
	case due && time.Since(t.dueSince) >= silentAfter:
		why = "the other is silent"
	case readsWAL:
		why = "it reads the WAL"
		awaitsOverflow = leftForOverflow && !t.reachesOverflow(ctx)
	case sender.NoOverflow:
		why = "the other can't reach the provider's stream"
		awaitsOverflow = !t.reachesOverflow(ctx)
	}
	switch {
	case why != "" && !awaitsOverflow && t.isAble(ctx):
		t.change(func(offer *home.Turn) { *offer = home.Turn{Term: sender.Term + 1, Slot: offer.Slot} })
		t.send(why)
	case t.Watches() && !silent:
		return lookOften, nil
	case why != "": // no poll wakes a standby that reads the WAL
		return patience, nil
	case !due:
		return job.Never, nil
	}
	return lookUsually, nil
}

// isAble reports whether a standby would get items through. If its checks have just failed, the destination may have been
// down for all, and the sender gets a head start.
func (t *Turn) isAble(ctx context.Context) bool {
	if time.Now().Before(t.nextCheck) || !t.config.Lane.MayClaim() {
		return false
	}
	switch {
	case !t.check(ctx):
		t.nextCheck = time.Now().Add(patience)
	case time.Since(t.failedAt) < patience+headStart:
		t.nextCheck = time.Now().Add(headStart)
	default:
		return true
	}
	return false
}

// reachesOverflow reports whether a standby would get items to the provider's stream. After a failure it takes two checks,
// since the stream may have been down for all.
func (t *Turn) reachesOverflow(ctx context.Context) bool {
	if time.Now().Before(t.nextOverflowCheck) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	failedBefore := t.overflowFailed
	t.overflowFailed = !t.config.Lane.CheckOverflow(ctx)
	t.nextOverflowCheck = time.Now().Add(patience)
	return !t.overflowFailed && !failedBefore
}

func (t *Turn) setUnable(unable bool) { t.change(func(offer *home.Turn) { offer.Unable = unable }) }

// change changes the offer, and has the relay report it if it differs.
func (t *Turn) change(edit func(*home.Turn)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.offer == nil {
		return
	}
	offer := *t.offer
	edit(&offer)
	if offer != *t.offer {
		t.offer = &offer
		t.config.Peers.Hurry()
	}
}

func (t *Turn) send(why string) {
	if t.become(false) {
		t.config.Log.Info("this relay sends the lane", "since", why)
		t.failingSince = time.Time{}
		t.dueSince = time.Time{}
		t.setUnable(false)
	}
}

func (t *Turn) standBy(sender rival) {
	if t.become(true) {
		t.config.Log.Info("another relay sends the lane; standing by", "relay", sender.owner)
	}
}

// become sets the relay's part, and reports whether that is a change.
func (t *Turn) become(standby bool) bool {
	t.mu.Lock()
	changes := t.standsBy != standby && t.offer != nil
	if changes {
		t.standsBy = standby
	}
	t.mu.Unlock()
	if changes {
		t.config.Lane.TurnChanged()
	}
	return changes
}
