package year

import (
	"fmt"
	"slices"
	"time"
)

// This file draws the operator's slips. Each brings accounts whose bills it may spoil. The model judges those like any
// other, and knows nothing of the slip: it changes nothing of what a customer has used.

// Slip is something ordinary that an operator or a deployment does without a thought of the bills.
type Slip string

// The slips. A cancellation without an invoice is one of each story's endings, and a forgotten subscription a Mistake.
const (
	RenamedLane  Slip = "lane"     // the lane gets another name within a period, and keeps its key
	NamedAccount Slip = "account"  // stripe.account is set to the account that the key has always had
	Handover     Slip = "handover" // a tenant gets another customer within an hour, and nobody flushes
	MissingMeter Slip = "meter"    // a meter leaves the settings while a level runs, and returns
	EndedMeter   Slip = "ended"    // it leaves them for good, and its price stays
	SteadySeats  Slip = "seats"    // nobody records a level again after the first period
	RestoredRows Slip = "restore"  // a followed table's billed rows are deleted, and restored an hour later, the fresh ones with new ids
	Repeat       Slip = "repeat"   // a new deployment repeats an outbox row, and leaves out its mapping_version
)

// Slips lists them all.
var Slips = []Slip{
	RenamedLane, NamedAccount, Handover, MissingMeter, EndedMeter, SteadySeats, RestoredRows, Repeat, AddOn, RunsOut, Unpaid,
	Queue, Resave, Partner, Resize, Rollback, Downgrade,
}

// slipTimes has each slip's time of night. None lasts until the day's first moment, which is at 03:00 or later.
var slipTimes = map[Slip]time.Duration{
	Partner:      2 * time.Minute,
	Repeat:       5 * time.Minute,
	RenamedLane:  10 * time.Minute,
	NamedAccount: 20 * time.Minute,
	MissingMeter: 30 * time.Minute,
	EndedMeter:   40 * time.Minute,
	Handover:     90 * time.Minute,
	Rollback:     85 * time.Minute,
	RestoredRows: 110 * time.Minute,
}

// These accounts and tenants come with the slips.
const (
	giver    = "giver"
	taker    = "taker"
	handed   = "handed"
	restorer = "restorer"
	repeater = "repeater"
)

// A company that writes weir.customers itself bills one more meter in a lane of its own. That lane's rows name nothing
// but a customer, as in the guide, so they don't say from when on it pays.
const (
	plainLane  = "partners"
	plainMeter = "minutes"
)

// hasPlainLane reports whether the story has plainLane.
func (p *plan) hasPlainLane() bool { return !p.view && !p.slips[Handover].IsZero() }

// drawSlips adds half of the slips that fit the story, or all that it names.
func (p *plan) drawSlips(d dice) {
	p.slips = map[Slip]time.Time{}
	for _, slip := range Slips {
		drawn := d.oneIn(2)
		k := 1 + d.IntN(p.changes)
		if p.Slips != nil {
			drawn = slices.Contains(p.Slips, slip)
		}
		switch slip {
		case Repeat, Partner: // the producer names the lane and account of the story's start
			k = 0
		case RestoredRows: // when its rows are oldest
			k = p.changes
		}
		if drawn && p.fits(slip) {
			p.slips[slip] = p.moment(k).Truncate(day).Add(day + slipTimes[slip])
			p.addVictims(slip, k, p.slips[slip])
		}
	}
}

// fits reports whether a slip can happen. Without a view, the application names the lane itself, and weir follows no table.
func (p *plan) fits(slip Slip) bool {
	switch slip {
	case NamedAccount:
		return !p.Metronome
	case RenamedLane, RestoredRows, Queue, Resave:
		return p.view
	case Resize, Rollback:
		return p.slips[EndedMeter].IsZero()
	case EndedMeter:
		return p.slips[MissingMeter].IsZero()
	case AddOn, RunsOut:
		return !p.Metronome && p.changes > anchors
	case Unpaid:
		return !p.Metronome && p.firstAfter(p.moment(0).Add(untilUnpaid)) < p.moments()-1
	}
	return true
}

// addVictims adds the accounts that a slip puts at risk, at a time after the k-th moment.
func (p *plan) addVictims(slip Slip, k int, at time.Time) {
	first := p.moment(0).Add(time.Hour)
	switch slip {
	case RenamedLane, NamedAccount:
		a := p.addSteady("same_"+string(slip), 0, "seats", "users", "bytes")
		for _, m := range a.meters {
			a.use(m, row{tenant: a.name, key: "user", at: at.Add(-3 * time.Hour), value: 8})
			a.use(m, row{tenant: a.name, key: "user", at: at.Add(time.Hour), value: 8})
		}
	case Handover:
		if p.hasPlainLane() {
			p.meters = append(p.meters, meter{name: plainMeter, aggregate: sum})
		}
		from := p.addSteady(giver, 0, attached, "bytes", plainMeter)
		from.tenants = append(from.tenants, handed)
		to := p.addSteady(taker, 1, attached, "bytes", plainMeter)
		for _, m := range from.meters {
			from.use(m, row{tenant: handed, at: at.Add(-20 * time.Minute), value: 9000})
			to.use(m, row{tenant: handed, at: at.Add(10 * time.Minute), value: 100})
		}
		p.runs = append(p.runs, run{at: at.Add(30 * time.Second)}) // a relay sees a view's change within a minute
	case MissingMeter:
		a := p.addSteady("host", 0, "machines")
		night := at.Truncate(day)
		for hour := range time.Duration(2) {
			r := row{tenant: a.name, key: "machine", at: night.Add(hour * time.Hour), value: 3600}
			r.recorded = r.at.Add(time.Hour)
			r.starts = hour == 0
			r.stops = hour == 1
			a.use(a.meters[0], r)
		}
	case EndedMeter: // nobody records the end of this level, and no period that begins later owes any of it
		a := p.addSteady("host", k+1, "machines")
		for _, other := range p.accounts {
			delete(other.rows, a.meters[0])
		}
		since := at.Truncate(day)
		a.use(a.meters[0], row{tenant: a.name, key: "machine", at: since, recorded: at, value: at.Unix() - since.Unix(), starts: true})
	case SteadySeats:
		a := p.addSteady("steady", 0, "seats", "projects")
		for _, m := range a.meters {
			a.use(m, row{tenant: a.name, at: first, value: 10})
		}
	case RestoredRows:
		a := p.addSteady(restorer, 0, attached)
		for i := range time.Duration(300) {
			a.use(a.meters[0], row{tenant: a.name, at: first.Add(i * 10 * time.Second), value: 10})
		}
		for i := range time.Duration(300) {
			a.use(a.meters[0], row{tenant: a.name, at: at.Add(-time.Hour + i*10*time.Second + time.Microsecond), value: 10})
		}
	case AddOn, RunsOut, Unpaid:
		p.addSecondPrice(slip)
	case Queue, Resave, Partner, Resize, Rollback, Downgrade:
		p.addHabit(slip, at)
	case Repeat:
		a := p.addSteady(repeater, 0, "bytes")
		a.use(a.meters[0], row{tenant: a.name, at: at, value: 1734, enqueued: true})
	}
}

// addSteady adds an account that pays a cent for each unit of some meters from the k-th moment on, and changes nothing.
func (p *plan) addSteady(name string, k int, meters ...string) *account {
	a := &account{name: name, tenants: []string{name}, habit: vouches, size: 1, rows: map[meter][]row{}}
	t := tariff{prices: map[meter]price{}}
	for _, m := range p.meters {
		if slices.Contains(meters, m.name) {
			a.meters = append(a.meters, m)
			t.prices[m] = price{unit: 1}
		}
	}
	s := &subscription{customer: fmt.Sprint("cus_", name), meters: a.meters, flexible: true, payment: paid}
	s.told = p.moment(k).Add(time.Second)
	for ; k < p.moments(); k += anchors {
		end := p.moment(k + anchors)
		s.periods = append(s.periods, period{start: p.moment(k), end: end, planned: end, tariff: t, ending: renewal})
	}
	a.subscriptions = []*subscription{s}
	p.accounts = append(p.accounts, a)
	return a
}

// use adds a row that is later than the account's others. It is recorded at once, unless it says otherwise.
func (a *account) use(m meter, r row) {
	r.recorded = latest(r.at, r.recorded)
	if m.aggregate != unique && m.aggregate != weighted {
		r.key = ""
	}
	a.rows[m] = append(a.rows[m], r)
}
