package settle_test

import (
	"math/bits"
	"slices"
	"time"
)

// model knows from the story alone what the customer owes.
type model struct {
	aggregate string
	parts     []*part
	stray     []usage // without a subscription, or in a pause
	renews    time.Time
	paused    bool

	corrected, voided, interrupted bool // ever
}

type plan struct {
	tariff
	halved bool // by a coupon
	length time.Duration
}

func (p plan) cents(units int64) int64 {
	cents := max(units, 0) * p.First
	if p.UpTo > 0 && units > p.UpTo {
		cents = p.UpTo*p.First + (units-p.UpTo)*p.Then + p.Fee
	}
	if p.halved {
		return cents / 2
	}
	return cents
}

// part is the time in which a billing period has one price.
type part struct {
	plan
	period, from, to time.Time // to is zero while it is open
	used             []usage

	trial, dropped, unprorated, uninvoiced, void bool
}

type usage struct {
	at        time.Time
	value     int64 // of unique keys, a bit for each
	corrected bool
	batch     bool // of a heavy customer
}

func (m *model) adds() bool {
	return m.aggregate == "sum" || m.aggregate == "count" || m.aggregate == "time_weighted"
}

func (m *model) open() *part {
	if n := len(m.parts); n > 0 && m.parts[n-1].to.IsZero() {
		return m.parts[n-1]
	}
	return nil
}

func (m *model) partAt(at time.Time) *part {
	for _, p := range m.parts {
		if !at.Before(p.from) && (p.to.IsZero() || at.Before(p.to)) {
			return p
		}
	}
	return nil
}

func (m *model) begin(at time.Time, p plan, trial bool) {
	if open := m.open(); open != nil {
		open.to = at
	}
	m.parts = append(m.parts, &part{plan: p, period: at, from: at, trial: trial})
	m.renews = at.Add(p.length)
	m.paused = false
}

func (m *model) divide(at time.Time, p plan) {
	open := m.open()
	open.to = at
	m.parts = append(m.parts, &part{plan: p, period: open.period, from: at, trial: open.trial})
}

func (m *model) renew(until time.Time) {
	for m.open() != nil && !m.renews.After(until) {
		m.begin(m.renews, m.open().plan, false)
	}
}

func (m *model) end(at time.Time, uninvoiced bool) {
	open := m.open()
	for _, p := range m.periodOf(open) {
		p.uninvoiced = uninvoiced
	}
	open.to = at
	m.interrupted = true
}

// void takes the parts that begin at some times off the bill.
func (m *model) void(starts []time.Time) {
	for _, at := range starts {
		m.partAt(at).void = true
		m.voided = true
	}
}

func (m *model) periodOf(p *part) []*part {
	first := slices.IndexFunc(m.parts, func(o *part) bool { return o.period.Equal(p.period) })
	last := first
	for last < len(m.parts) && m.parts[last].period.Equal(p.period) {
		last++
	}
	return m.parts[first:last]
}

func (m *model) record(at time.Time, s step) {
	u := usage{at: at, value: s.N}
	switch m.aggregate {
	case "count":
		u.value = 1 + s.N%3
	case "unique":
		u.value = (1<<(1+s.N%30) - 1) << (s.M % 30)
	case "time_weighted": // a level of 1 to 5 for up to a day, in hours
		for hour := range time.Duration(s.M % 4) {
			m.add(usage{at: at.Add(-6 * (hour + 1) * time.Hour), value: 6 * (1 + s.N%5)})
		}
		u.value = 1 + s.N%5
	}
	m.add(u)
}

func (m *model) add(u usage) {
	if p := m.partAt(u.at); p != nil {
		p.used = append(p.used, u)
	} else {
		m.stray = append(m.stray, u)
	}
}

// correct takes back some of a recent row: with its own time, or now if its period goes on.
func (m *model) correct(now time.Time, s step) {
	recent := slices.DeleteFunc(slices.Clone(m.parts), func(p *part) bool { return p.used == nil || now.Sub(p.from) > 30*day })
	if len(recent) == 0 || !m.adds() || m.aggregate == "count" {
		return
	}
	p := recent[int(s.M)%len(recent)]
	u := &p.used[int(s.M)%len(p.used)]
	if u.corrected {
		return
	}
	u.corrected = true
	m.corrected = true
	back := usage{at: u.at, value: -min(s.N, u.value), corrected: true}
	if current := m.partAt(now); s.Act == "takeBack" && current != nil && current.period.Equal(p.period) {
		back.at = now
	}
	m.add(back)
}

// retract takes back the batches of the latest part that has any, with their own times.
func (m *model) retract(now time.Time) {
	for _, p := range slices.Backward(m.parts) {
		before := len(p.used)
		for i, u := range p.used {
			if u.batch && !u.corrected && now.Sub(u.at) < 30*day {
				p.used[i].corrected = true
				p.used = append(p.used, usage{at: u.at, value: -u.value, corrected: true})
			}
		}
		if len(p.used) > before {
			m.corrected = true
			return
		}
	}
}

// total returns the aggregate of some parts of a period.
func (m *model) total(period []*part, counts func(*part) bool) (total int64) {
	var latest time.Time
	for _, p := range period {
		for _, u := range p.used {
			switch {
			case !counts(p):
			case m.adds():
				total += u.value
			case m.aggregate == "max":
				total = max(total, u.value)
			case m.aggregate == "unique":
				total |= u.value
			case !u.at.Before(latest):
				total = u.value
				latest = u.at
			}
		}
	}
	if m.aggregate == "unique" {
		return int64(bits.OnesCount64(uint64(total)))
	}
	return total
}

// share returns what a part's own line is owed: the period's aggregate so far, less what its earlier lines bill.
func (m *model) share(of *part) int64 {
	period := m.periodOf(of)
	period = period[:slices.Index(period, of)+1]
	share := m.total(period, func(p *part) bool { return p == of || !p.dropped })
	for _, p := range period {
		if p != of && !p.dropped {
			share -= m.share(p)
		}
	}
	if m.adds() {
		return share
	}
	return max(share, 0)
}

// owed returns the units that must be accounted for, and the most that they may cost.
func (m *model) owed(unprorated, uninvoiced bool) (units, cents int64) {
	for _, p := range m.parts {
		if p.trial {
			continue
		}
		period := m.periodOf(p)
		if p == period[0] {
			units += m.total(period, func(*part) bool { return true })
		}
		share := m.share(p)
		if p.dropped { // it owes what no line and no later part has
			others := func(o *part) bool { return !o.dropped || o.from.After(p.from) }
			share = m.total(period, func(o *part) bool { return o == p || others(o) }) - m.total(period, others)
		}
		if p.uninvoiced && uninvoiced || !p.uninvoiced && !p.void && (!p.unprorated || unprorated) {
			cents += p.cents(share)
		}
	}
	return units, cents
}
