package cadence

import "time"

// Each cut writes a new version of the cursor and of every window in use. While an old snapshot is
// open, Postgres removes none of them, and every later cut and weir.usage_so_far read them all. So
// the counter then leaves out cuts. The cursor says how many there have been, whichever relay made
// them.

const (
	// freeCuts is how many cuts a snapshot may outlast before any is left out. Each further one
	// makes the rest longer by restStep ticks.
	freeCuts = 12
	restStep = 6
	// A rest ends after restTicks or restMost, so that a threshold is less than a minute late.
	restTicks = 45
	restMost  = 45 * time.Second
	// rowsPerPage is about how many rows of usage a page has. weir.usage_so_far reads all rows that
	// aren't counted, so a rest also ends when they take as many pages as a window's versions.
	rowsPerPage = 70
	// cutsPerTick is how many cuts a snapshot may outlast for each tick of the shortest rest. So however many rows come,
	// a minute's cuts don't cost more and more. Meters that make early items always get that shortest rest.
	cutsPerTick = 60
	// probeEvery is how many ticks pass between looks for an old snapshot, while there is none.
	probeEvery = 5
)

// Probing is the state of the database at a probe.
type Probing struct {
	At     time.Time // by the database's clock
	NextID uint64    // of a transaction
	Cuts   int64     // of all sources
	CutAt  time.Time // before the latest of them took its snapshot
	Holder string    // who keeps row versions from the transaction Planner.Mark on; "": nobody
}

// Arrivals is what has come between two probes.
type Arrivals struct {
	Rows   int64
	SendBy time.Time // when something has to be sent, for a flush or because its period ends; zero: nothing has to
}

// Add includes more arrivals.
func (a *Arrivals) Add(more Arrivals) {
	a.Rows += more.Rows
	if !more.SendBy.IsZero() && (a.SendBy.IsZero() || more.SendBy.Before(a.SendBy)) {
		a.SendBy = more.SendBy
	}
}

// pacer is what a Planner knows about an old snapshot.
type pacer struct {
	holder string // who keeps the versions of more than freeCuts; "": nobody, and no cut is left out
	skip   int    // ticks until the next probe

	mark     uint64 // the next transaction id at a moment that holder's snapshot is older than
	markCuts int64  // the number of cuts then

	latest Probing
	rest   rest
}

// rest is what has happened since the latest cut.
type rest struct {
	Arrivals
	ticks int64
}

// SlowedBy names the transaction whose old snapshot makes passes rarer, or returns "".
func (p *Planner) SlowedBy() string { return p.pacer.holder }

// Mark returns the transaction id that the next probe asks about, or 0 if there is none yet.
func (p *Planner) Mark() uint64 { return p.pacer.mark }

// probeIfDue goes on with a tick, once it is known whether that is idle.
func (p *Planner) probeIfDue() Step {
	switch {
	case p.pacer.holder != "": // an idle tick too, to notice when the snapshot ends
		return Probe
	case p.idle:
		return Wait
	case p.pacer.skip > 0:
		p.pacer.skip--
		return Pass
	}
	return Probe
}

// Probed takes the result of a probe.
func (p *Planner) Probed(now Probing) Step {
	if p.wakeable() {
		p.pacer.overlookExtraPasses(now)
	}
	if resting := p.pacer.note(now); resting {
		return CountArrivals
	}
	return p.passUnlessIdle()
}

// Arrived takes what has come since the probe before the latest.
func (p *Planner) Arrived(a Arrivals) Step {
	p.pacer.rest.Add(a)
	if p.latest.Unfinished || p.pacer.restIsOver(p.latest.EarlyMeters) {
		return p.passUnlessIdle()
	}
	return Wait
}

// ProbeFailed notes that a probe or its arrivals couldn't be read. The pass then takes place.
func (p *Planner) ProbeFailed() Step {
	if p.pacer.holder == "" {
		p.pacer.skip = probeEvery - 1
	}
	p.pacer.rest.SendBy = p.pacer.latest.At // nobody knows what the rows were
	return p.passUnlessIdle()
}

func (p *Planner) passUnlessIdle() Step {
	if p.idle {
		return Wait
	}
	return Pass
}

// versions returns how many cuts the oldest snapshot has outlasted.
func (p *pacer) versions() int64 { return p.latest.Cuts - p.markCuts }

// overlookExtraPasses counts one cut for each tick since the previous probe at most, whichever relay has made more. So a
// snapshot becomes old no sooner than without extra passes, and those end when it does.
func (p *pacer) overlookExtraPasses(now Probing) {
	if p.holder == "" {
		p.markCuts += max(0, now.Cuts-p.latest.Cuts-probeEvery)
	}
}

// note takes a probe, and reports whether a rest is under way.
func (p *pacer) note(now Probing) (resting bool) {
	previous := p.latest
	p.latest = now
	if now.Holder == "" || now.Cuts < p.markCuts {
		p.mark = now.NextID
		p.markCuts = now.Cuts
	}
	if p.versions() <= freeCuts {
		p.holder = ""
		p.skip = probeEvery - 1
		return false
	}
	first := p.holder == ""
	p.holder = now.Holder
	if first {
		p.rest = rest{SendBy: now.At} // a rest begins with a cut
		return false
	}
	if now.CutAt.After(previous.At) { // that cut has seen all that the previous probe has
		p.rest = rest{}
	}
	p.rest.ticks++
	return true
}

// restIsOver reports whether it is time to cut.
func (p *pacer) restIsOver(earlyMeters bool) bool {
	r := p.rest
	now := p.latest
	versions := p.versions()
	switch {
	case !r.SendBy.IsZero() && r.SendBy.Before(now.At.Add(restMost)):
		return true
	case r.ticks >= min(restStep*(versions-freeCuts), restTicks), now.At.Sub(now.CutAt) >= restMost:
		return true
	}
	return (earlyMeters || r.Rows >= versions*rowsPerPage) && r.ticks >= versions/cutsPerTick
}
