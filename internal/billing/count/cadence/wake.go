package cadence

import (
	"slices"
	"time"
)

// This file has the extra passes between ticks, for which the stream wakes a relay. The ticks go on beside them, and
// count whatever these miss.

const (
	// longestWokenInterval is the longest interval with extra passes. Whoever sets a longer one wants fewer passes.
	longestWokenInterval = time.Second
	// secondLookAfter is how long a commit gets to become visible after it is in the WAL.
	secondLookAfter = 10 * time.Millisecond

	// Passes may take a tenth of the time, and looks that lead to nothing 1.5 %. Time stands in for CPU time, except
	// that on the wire: the further away a server is, the less it would be asked to do.
	passesOneIn = 10
	looksOneIn  = 66
	// The commits of a pass and of its items' claim each cause a look. Those are free, or they would delay the next event.
	looksAfterAPass = 2
	// A budget saves its unused share of this much time, for commits that come close together.
	passesSaveFor = 2 * time.Second
	looksSaveFor  = 5 * time.Second
	// The passes of ticks run whatever the budget says. Their debt ends soon after their load does.
	longestTickDebt = 2 * longestWokenInterval
	longestDebt     = 30 * time.Second
)

// Look is a glance between two ticks, with what only an extra pass depends on. After an error it has nothing but its times.
type Look struct {
	Sight
	Position uint64 // before it
	Began    time.Time
	Ended    time.Time
	// ServerTook is the part of that time which the statement itself can measure.
	ServerTook time.Duration

	NewRows     bool          // a source has rows that no pass has counted
	TurnHasCome bool          // a window may send the usage that it has gathered
	TurnIn      time.Duration // until another one may; 0: none has gathered any
	Synchronous bool          // the server has commits wait for a standby

	// A pass begins by asking for these. The first one after a look needn't.
	RestLeft time.Duration // after the latest pass of any relay
	Sources  []string

	// Relays with slots of their own are all woken by each commit, so they divide the budgets among them.
	DatabaseStreams int
	ServerStreams   int
}

// work returns how long the look would have taken beside the server. The round trip is that of an earlier pass, and may
// have become shorter since.
func (l Look) work(roundTrip time.Duration) time.Duration {
	took := l.Ended.Sub(l.Began)
	return min(max(took-roundTrip, l.ServerTook, 0), took)
}

// budget is a token bucket in the form of the generic cell rate algorithm. Work may begin once all earlier work is paid.
type budget struct{ paidAt time.Time }

// spend notes work that has begun at a time, and that takes so long to pay.
func (b *budget) spend(began time.Time, price, savesFor, limit time.Duration) {
	debt := max(b.paidAt.Sub(began), -savesFor)
	b.paidAt = began.Add(max(debt, min(debt+price, limit)))
}

// waker is what a Planner knows about extra passes.
type waker struct {
	moved      bool      // the stream has, since the latest look
	againAt    time.Time // when to look although it hasn't; zero: never
	leftToTick bool      // a look has found usage just before the next tick
	extra      bool      // a look has asked for the pass that is under way
	turnsStuck bool      // an extra pass has sent nothing, and no pass has counted rows since

	latest   Look
	reusable bool          // no pass or glance has followed it
	passTook time.Duration // the latest one that has written, and its rest

	passes    budget
	looks     budget
	freeLooks int
}

// wakeable reports whether the settings ask for extra passes. They are made by whichever relay streams.
func (p *Planner) wakeable() bool {
	return p.latest.EarlyMeters && p.Interval <= longestWokenInterval
}

// Listens reports whether a call of Streamed would tell anything new. So a busy stream needn't wake the caller each time.
func (p *Planner) Listens() bool { return !p.waker.moved }

// Streamed notes that the stream's position has moved.
func (p *Planner) Streamed() { p.waker.moved = true }

// NextLook returns when to look for usage and call Looked, or false if the next tick comes first.
func (p *Planner) NextLook(now time.Time) (time.Time, bool) {
	w := &p.waker
	// The rows that a failing pass leaves would seem new to each look.
	failing := p.latest.Unfinished && !p.latest.GaveWay
	if !p.wakeable() || failing || p.SlowedBy() != "" || w.leftToTick {
		return time.Time{}, false
	}
	wanted := w.againAt
	if w.moved {
		wanted = now
	}
	at := slices.MaxFunc([]time.Time{now, wanted, p.latest.restEnds(), w.passes.paidAt, w.looks.paidAt}, time.Time.Compare)
	return at, !wanted.IsZero() && at.Before(p.nextTick)
}

// Looked takes the result of a look, and returns Pass or Wait.
func (p *Planner) Looked(l Look) Step {
	w := &p.waker
	w.againAt = w.lookAgainAt(l)
	w.moved = false
	w.latest = l
	w.reusable = true
	work := l.work(p.latest.RoundTrip)
	if l.NewRows || l.TurnHasCome && !w.turnsStuck {
		// A pass and its rest must not delay the tick, for which busy windows wait.
		if l.Ended.Add(w.passTook).Before(p.nextTick) {
			w.extra = true
			w.payPass(l.Began, work)
			return Pass
		}
		w.leftToTick = true
		p.caughtUp = 0 // a commit may have become visible without new WAL
	}
	if w.freeLooks > 0 {
		w.freeLooks--
	} else {
		w.payLook(l.Began, work)
	}
	return Wait
}

func (w *waker) lookAgainAt(l Look) time.Time {
	switch {
	case w.moved && l.Running && !l.NewRows:
		return l.Ended.Add(secondLookAfter)
	case l.TurnIn > 0:
		return l.Ended.Add(l.TurnIn)
	}
	return time.Time{}
}

// KnownSight returns what a glance would find now, if the latest look has shown that. So on an idle server, a look
// replaces the tick's statement.
func (p *Planner) KnownSight(now time.Time, position uint64) (Sight, bool) {
	l := p.waker.latest
	s := l.Sight
	s.DueIn -= now.Sub(l.Began)
	unchanged := p.waker.reusable && position != 0 && position == l.Position && !s.Running
	if !unchanged || s.DueIn <= 0 {
		return Sight{}, false
	}
	return s, true
}

// passed notes a pass of either kind.
func (w *waker) passed(r Result) {
	work := r.work()
	w.reusable = false
	if !r.WroteAt.IsZero() {
		w.passTook = r.Preparing + r.Ended.Sub(r.Began) + Rest(work)
	}
	if r.Rows > 0 {
		w.freeLooks = looksAfterAPass
	}
	if w.extra || r.Rows > 0 {
		w.turnsStuck = r.Rows == 0 && r.Items == 0 && !r.Busy
	}
	if w.turnsStuck && w.extra && w.latest.NewRows { // the rows were no usage, as by the filter of an attached table
		w.payLook(r.Began, work)
		return
	}
	w.payPass(r.Began, work)
}

func (w *waker) payPass(began time.Time, work time.Duration) {
	price := work * passesOneIn * time.Duration(max(w.latest.DatabaseStreams, 1))
	limit := longestTickDebt
	if w.extra {
		limit = longestDebt
	}
	w.passes.spend(began, price, passesSaveFor, limit)
}

func (w *waker) payLook(began time.Time, work time.Duration) {
	price := work * looksOneIn * time.Duration(max(w.latest.ServerStreams, 1))
	w.looks.spend(began, price, looksSaveFor, longestDebt)
}
