package year

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// draw returns the plan of a seed.
func draw(seed uint64, s Story) *plan {
	s.Plain = s.Plain || s.Mistake != ""
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	p := &plan{Story: s, dice: d, lag: pick(d, 0, 40*time.Second, time.Minute), view: seed%3 != 0}
	p.rules = invoicing.Rules{
		DraftDelay: pick(d, 0, 0, 10*time.Minute), Grace: time.Hour, EventDelay: pick(d, 0, 30*time.Second),
		CutAtSecond: d.oneIn(2), BoundInEarlier: d.oneIn(2), QuantityDecimal: d.oneIn(2), OldEvents: d.oneIn(2),
		LastInvoiceHasGrace: d.oneIn(2), FreezeOnlyChanged: d.oneIn(2), EmptyTrialLines: d.oneIn(2),
		WholePeriodLines: seed%5 == 0, RemovedUnderItem: seed%2 == 0, RemovedIsProration: seed%4 == 0,
		DeletedUnlisted: seed%7 == 3,
	}
	if s.Metronome {
		p.rules = invoicing.Rules{Grace: day}
	}
	if !s.Metronome && seed%2 == 0 {
		p.choices = map[fate]choice{unprorated: pick(d, waive, carry, ask), uninvoiced: pick(d, waive, carry, ask)}
	}
	if s.Mistake == "" {
		p.answer(seed)
	}
	p.meters = []meter{
		{name: attached, aggregate: sum, allowance: 100},
		{name: "bytes", aggregate: sum, allowance: 100},
		{name: "calls", aggregate: count, allowance: 2},
		{name: "seats", aggregate: maximum, allowance: 40, repeat: !d.oneIn(3)},
		{name: "users", aggregate: unique, allowance: 2},
		{name: "projects", aggregate: last, allowance: 25, repeat: !d.oneIn(3)},
		{name: "machines", aggregate: weighted, allowance: 3000},
	}
	p.drawWaits(dice{rand.New(rand.NewPCG(seed, 1))})
	p.drawCalendar()
	accounts := cmp.Or(s.Accounts, max(8, 160/p.moments()))
	if s.Mistake != "" {
		accounts = 1
	}
	for i := range accounts {
		a := p.drawAccount(i)
		p.accounts = append(p.accounts, a)
		p.addLastDays(a)
	}
	if s.Mistake != "" {
		p.plant()
	} else if !s.Plain {
		p.drawBusy(dice{rand.New(rand.NewPCG(seed, 2))})
		p.drawSlips(dice{rand.New(rand.NewPCG(seed, 3))})
		p.setsPace = stage.SetsPace(seed)
	}
	slices.SortFunc(p.runs, func(a, b run) int { return a.at.Compare(b.at) })
	return p
}

// answer has three sellers in four waive what no line can take of dropped usage, and two of them late usage too. One of
// those waives all that it hasn't chosen to bill. The fourth has chosen nothing. Seven in eight waive up to $5 of
// what they would be asked about.
func (p *plan) answer(seed uint64) {
	if p.Proposed {
		p.choices = nil
		p.upTo = 500
		return
	}
	if p.choices == nil {
		p.choices = map[fate]choice{}
	}
	for _, cause := range [][]fate{{dropped, late}, {dropped, late, unprorated, uninvoiced}, {dropped}, nil}[seed%4] {
		p.choices[cause] = waive
	}
	if seed%8 != 7 {
		p.upTo = 500
	}
}

// drawWaits gives most sums and counts an every of a minute or less. The others keep that of weir init.
func (p *plan) drawWaits(d dice) {
	p.waits = map[meter]time.Duration{}
	for _, m := range p.meters {
		if (m.aggregate == sum || m.aggregate == count) && !d.oneIn(3) {
			p.waits[m] = pick(d, time.Second, time.Second, 10*time.Second, 59*time.Second, time.Minute)
		}
	}
}

// drawCalendar draws the moments, on days that every month has, and plans the runs.
func (p *plan) drawCalendar() {
	first := time.Date(2025, time.Month(1+p.IntN(12)), 1+p.IntN(8), 0, 0, 0, 0, time.UTC)
	apart := 10
	if p.weekly() {
		apart = 2
	}
	for i := range p.first {
		hour := first.AddDate(0, 0, i*apart).Add(time.Duration(3+p.IntN(15)) * time.Hour)
		p.first[i] = hour.Add(pick(p.dice, p.below(time.Hour), p.below(time.Hour), 55*time.Minute+p.below(time.Minute)))
		if p.Metronome {
			p.first[i] = hour
		}
	}
	until := first.AddDate(0, 0, p.Days)
	for p.moment(p.changes).Before(until) {
		p.changes++
	}
	busy := map[time.Time]bool{}
	for k := range p.moments() {
		at := p.moment(k)
		p.runs = append(p.runs, run{at: at.Add(sendsAt)})
		if p.Every <= 1 || k < p.changes && k%2 == 0 {
			p.runs = append(p.runs, run{at: at.Add(learnsAt)})
		}
		if at.Minute() >= 50 && k < p.changes { // the hour's windows are due before weir asks for changes again
			p.runs = append(p.runs, run{at: nextHour(at).Add(grace + time.Second)})
		}
		busy[at.Truncate(day)] = true
		busy[at.Add(p.rules.Grace).Truncate(day)] = true
	}
	end := p.moment(p.moments() - 1).Truncate(day).Add(day)
	p.runs = append(p.runs, run{at: p.start().Add(time.Minute)})
	for n := 0; !p.start().AddDate(0, 0, n).After(end); n++ {
		date := p.start().AddDate(0, 0, n)
		if busy[date] || date.Equal(end) || n%max(p.Every, 1) == 0 {
			// Relays have more than a day between two evenings, for what they do daily.
			p.runs = append(p.runs, run{at: date.Add(evening + time.Duration(n)*10*time.Second), doctor: true})
		}
	}
}

// addLastDays adds the runs that Every mustn't save: a peak that a price change has dropped is carried on the last day
// of its period.
func (p *plan) addLastDays(a *account) {
	peaks := slices.ContainsFunc(a.meters, func(m meter) bool { return !m.adds() && m.aggregate != last })
	for _, s := range a.subscriptions {
		for _, period := range s.periods {
			r := run{at: period.end.Add(-2 * time.Hour)}
			drops := !s.flexible && period.changes != nil && period.end.Equal(period.planned)
			if peaks && drops && p.Every > 1 && !slices.Contains(p.runs, r) {
				p.runs = append(p.runs, r)
			}
		}
	}
}

// drawAccount draws the i-th account. One in eight is free for ever.
func (p *plan) drawAccount(i int) *account {
	name := fmt.Sprintf("a%02d", i)
	a := &account{name: name, tenants: []string{name}, rows: map[meter][]row{}}
	a.habit = pick(p.dice, keeps, keeps, clears, vouches, vouches)
	a.size = pick[int64](p.dice, 1, 1, 1, 30)
	if i%4 == 1 {
		a.tenants = append(a.tenants, name+"_eu")
	}
	for _, k := range p.Perm(len(p.meters))[:4] {
		if len(a.meters) < 3 {
			a.meters = append(a.meters, p.meters[k])
		} else if p.oneIn(5) {
			a.included = append(a.included, p.meters[k])
		}
	}
	if p.Restless {
		a.meters = slices.DeleteFunc(slices.Clone(p.meters), meter.adds)
		a.included = nil
	}
	customer := "cus_" + name
	for k := pick(p.dice, 0, p.IntN(anchors), p.IntN(p.changes/2+1)); k < p.changes && i%8 != 0; {
		s, end := p.drawSubscription(k)
		s.customer = customer
		s.meters = a.meters
		a.subscriptions = append(a.subscriptions, s)
		if s.final().ending == deletion || p.oneIn(5) {
			customer = fmt.Sprintf("cus_%s_%d", name, len(a.subscriptions))
		}
		k = end + pick(p.dice, 1, 1, 2, 5)
	}
	for _, m := range slices.Concat(a.meters, a.included) {
		for _, tenant := range a.tenants {
			a.rows[m] = append(a.rows[m], p.drawRows(a, tenant, m)...)
		}
		slices.SortStableFunc(a.rows[m], func(a, b row) int { return a.at.Compare(b.at) })
	}
	return a
}

// drawSubscription draws a subscription from the k-th moment on, and returns the moment of its end.
func (p *plan) drawSubscription(k int) (*subscription, int) {
	s := &subscription{flexible: p.Metronome || !p.oneIn(3), payment: paid}
	t := p.drawTariff(tariff{}, p.oneIn(8))
	s.told = p.moment(k).Add(pick(p.dice, time.Second, time.Second, time.Second, 30*time.Minute))
	trial := !p.Metronome && p.oneIn(3)
	if !p.Metronome && !trial {
		s.payment = pick(p.dice, paid, paid, paid, paidLater, retried, neverPaid)
	}
	switch s.payment {
	case paidLater:
		s.told = s.told.Add(paysAfter)
	case neverPaid:
		s.told = time.Time{}
		s.periods = []period{{start: p.moment(k), tariff: t, ending: renewal}}
		return s, k
	}
	s.mayPause = trial && p.oneIn(2)
	for k < p.moments() && (s.periods == nil || !s.final().ending.cancels()) {
		next := period{start: p.moment(k), tariff: t, trial: trial && s.periods == nil}
		end := p.drawEnding(s, &next, k)
		for within := k + 1; within < min(end, p.changes) && !p.Metronome && !next.trial; within++ {
			if p.oneIn(max(4, (end-k)/2)) || p.Restless && !p.oneIn(3) {
				t = p.drawTariff(t, t.yearly)
				next.changes = append(next.changes, change{at: p.moment(within), tariff: t, prorated: !p.oneIn(3)})
			}
		}
		s.periods = append(s.periods, next)
		k = end
		switch next.ending {
		case newPlan:
			yearly := t.yearly
			if p.Metronome || !s.flexible { // the sandbox changes no flexible subscription's interval
				yearly = !yearly && p.oneIn(2)
			}
			t = p.drawTariff(t, yearly)
		case pause:
			if k += 1 + p.IntN(2); k >= p.changes {
				k = p.moments()
			}
		}
	}
	return s, k
}

// drawEnding draws how and when a period ends that begins at the k-th moment, and returns that moment.
func (p *plan) drawEnding(s *subscription, next *period, k int) int {
	end := k + anchors
	switch {
	case next.trial:
		end = k + 2
	case next.tariff.yearly && p.weekly():
		end = k + 52*anchors
	case next.tariff.yearly:
		end = k + 12*anchors
	}
	next.planned = p.moment(end)
	within := k + 1 + p.IntN(end-k-1)
	sudden := []ending{restart, newPlan, newPlan, pause, cancelNow, cancelNow, walkAway, deletion}
	if p.Metronome {
		sudden = []ending{newPlan, cancelNow}
	}
	next.ending = renewal
	switch {
	case end > k+anchors && end >= p.moments(): // a year that would outlast the story
		next.planned = next.start.AddDate(1, 0, 0)
		if k+1 >= p.changes {
			next.end = next.planned
			return end
		}
		within = k + 1 + p.IntN(min(p.changes-k-1, 4*anchors))
		next.ending = pick(p.dice, sudden...)
	case within >= p.changes:
	case next.trial && s.mayPause && p.oneIn(2):
		next.ending = pause
		within = end
	case next.trial:
		next.ending = pick(p.dice, renewal, renewal, restart, restart, walkAway)
	case p.oneIn(2):
		next.ending = pick(p.dice, sudden...)
	case p.oneIn(4):
		next.ending = cancelAtEnd
	}
	if next.ending != renewal && next.ending != cancelAtEnd {
		end = within
	}
	next.end = p.moment(end)
	next.declined = next.ending == renewal && p.oneIn(4)
	return end
}

// drawTariff draws the prices that follow others.
func (p *plan) drawTariff(old tariff, yearly bool) tariff {
	t := tariff{prices: map[meter]price{}, yearly: yearly, version: old.version + 1}
	for _, m := range p.meters {
		t.prices[m] = price{included: pick(p.dice, 0, 0, 0, m.allowance, 10*m.allowance), unit: 1 + p.Int64N(3)}
	}
	return t
}

// changesAt reports whether a line of the account begins or ends at a time.
func (a *account) changesAt(at time.Time) bool {
	for _, s := range a.subscriptions {
		for _, p := range s.periods {
			repriced := slices.ContainsFunc(p.changes, func(c change) bool { return c.at.Equal(at) })
			if repriced || at.Equal(p.start) || at.Equal(p.end) {
				return true
			}
		}
	}
	return false
}

// drawRows draws a tenant's usage, whether it pays or not. Most is near the bounds of its lines.
func (p *plan) drawRows(a *account, tenant string, m meter) (rows []row) {
	add := func(at time.Time, delay time.Duration) {
		if slices.ContainsFunc(rows, func(r row) bool { return r.at.Equal(at) }) {
			return
		}
		r := row{tenant: tenant, at: at, recorded: at.Add(delay), value: 1 + p.Int64N(99*a.size), region: p.IntN(2)}
		if m.aggregate == unique {
			r.key = fmt.Sprint(tenant, "/", p.IntN(6))
		}
		rows = append(rows, r)
		if p.oneIn(8) || p.Restless && p.oneIn(3) {
			rows = append(rows, p.drawCorrection(m, r)...)
		}
	}
	for k := range p.moments() {
		at := p.moment(k)
		from := p.start().Add(time.Hour)
		if k > 0 {
			from = p.moment(k - 1)
		}
		if !p.oneIn(3) {
			add(from.Add(p.below(at.Sub(from)-time.Hour)), 0)
		}
		if !a.changesAt(at) || k >= p.changes {
			continue
		}
		if !p.oneIn(3) {
			add(at.Add(-time.Second-p.below(pick(p.dice, 90*time.Second, 20*time.Minute, time.Hour))), 0)
		}
		if p.oneIn(2) {
			add(at.Add(p.below(pick(p.dice, 4*time.Minute, 30*time.Minute))), 0)
		}
		if p.oneIn(8) && (m.aggregate == sum || m.aggregate == count) { // a batch that comes after the invoice
			add(at.Add(-p.below(3*time.Hour)), 30*time.Hour)
		}
	}
	if m.aggregate == weighted {
		return p.stretch(rows)
	}
	return rows
}

// drawCorrection returns a row that corrects another, if the meter takes one and the story leaves time to settle it.
// It may come in the same transaction, or when the provider no longer takes usage of its time.
func (p *plan) drawCorrection(m meter, r row) []row {
	r.recorded = r.recorded.Add(pick(p.dice, 0, 10*time.Minute, 3*day, 12*day, 44*day))
	switch {
	case r.recorded.After(p.moment(p.changes)):
		return nil
	case m.aggregate == sum:
		r.value = -pick(p.dice, r.value, 1+r.value/3)
	case m.aggregate == count:
		r.value = -1
	case m.aggregate == last:
		r.value = 1 + p.Int64N(2*r.value)
	default:
		return nil
	}
	return []row{r}
}

// stretch lets a machine run from each row's time on, and divides that time at hours and moments.
func (p *plan) stretch(starts []row) (rows []row) {
	for i, r := range starts {
		r.key = fmt.Sprint("machine", i)
		r.starts = true
		for until := r.at.Add(time.Second + p.below(50*time.Minute)); r.at.Before(until); {
			k := sort.Search(p.moments(), func(k int) bool { return p.moment(k).After(r.at) })
			end := earliest(until, nextHour(r.at), p.moment(k))
			r.value = end.Unix() - r.at.Unix()
			r.recorded = end
			r.stops = end.Equal(until)
			rows = append(rows, r)
			r.at = end
			r.starts = false
		}
	}
	return rows
}

// The mistake concerns this customer, and more usage than the policy writes off.
const (
	victim  = "cus_victim"
	atStake = 9_000_000
)

// plant adds an account with the mistake, and a last chance to find it. With Every, only the first run and the
// evenings after its bounds remain.
func (p *plan) plant() {
	start := p.moment(0)
	end := p.moment(anchors)
	used := start.Add(time.Hour)
	if p.Mistake == Unsubscribed { // well after a run has seen the sign-up
		used = start.Add(day)
	}
	s := &subscription{customer: victim, meters: p.meters[:2], flexible: true, payment: paid, told: start}
	s.periods = []period{{start: start, end: end, planned: end, tariff: p.drawTariff(tariff{}, false), ending: renewal}}
	a := &account{name: "victim", tenants: []string{"victim"}, meters: s.meters, habit: vouches}
	a.subscriptions = []*subscription{s}
	a.rows = map[meter][]row{p.meters[0]: {{tenant: a.name, at: used, recorded: used, value: atStake}}}
	p.planted = start
	p.evident = end.Add(p.rules.DraftDelay + p.rules.Grace)
	switch p.Mistake {
	case Overlap:
		a.subscriptions = append(a.subscriptions, s)
	case Draft:
		p.planted = end.Add(30 * time.Minute)
		s.periods = append(s.periods, period{start: end, end: p.planted, ending: walkAway})
	case NoPrice:
		s.meters = s.meters[1:]
	case Forgotten:
		s.told = time.Time{}
		p.evident = start
	case Unsubscribed:
		s.missing = true
		a.habit = keeps
		p.evident = start.Add(day)
	}
	p.accounts = append(p.accounts, a)
	deadline := p.evident.Add(day)
	p.runs = slices.DeleteFunc(p.runs, func(r run) bool {
		between := r.at.After(start.Add(day)) && r.at.Before(end)
		return r.at.After(deadline) || p.Every > 1 && (between || !r.doctor && r.at.After(p.start().Add(time.Hour)))
	})
	p.runs = append(p.runs, run{at: deadline, doctor: true})
}
