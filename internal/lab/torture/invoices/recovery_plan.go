package invoices

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// recovery is the plan of a seed's second part: one month of one sum at Stripe, with one bad hour.
type recovery struct {
	*plan
	loss     loss
	hour     time.Time     // the bad one
	delay    time.Duration // after which the slower applications record their lost rows again
	accounts []*account
}

// loss is how the database loses commits.
type loss string

const (
	noLoss   loss = "no loss"
	failover loss = "failover"
	restore  loss = "restore"
)

// These are the times of the bad hour, from its start.
const (
	keptRun    = 5 * time.Minute  // the last run that the copy has
	copiedAt   = 6 * time.Minute  // later commits are lost
	lostRun    = 10 * time.Minute // and so are this run and the next
	lastRun    = 14 * time.Minute
	crashesAt  = lastRun + 30*time.Second
	replacedAt = 17 * time.Minute // the copy takes over
	resumedRun = 18 * time.Minute
	nextRun    = 20 * time.Minute
	burstRun   = 50 * time.Minute // by now, no identifier of a lost item is left
)

// account is a tenant with what it really used. Its ledger has what is inserted, so a row that is recorded again is there twice.
type account struct {
	*tenant
	used       []*row
	forgotten  []*row    // of those, the ones that are lost and never recorded again
	doubtful   []*row    // of those, the ones that may be sent with the identifier of a lost item
	lostItems  bool      // Stripe has usage of it that the copy doesn't know it has sent
	recordedAt time.Time // its lost rows, again; zero if never
}

func drawRecovery(seed uint64, o Options) *recovery {
	d := dice{rand.New(rand.NewPCG(seed, 5))}
	const day = 24 * time.Hour
	start := time.Date(2025, time.Month(1+d.IntN(12)), 1+d.IntN(28), d.IntN(24), d.IntN(60), d.IntN(60), 0, time.UTC)
	p := &plan{
		seed:       seed,
		provider:   Stripe,
		interval:   "month",
		moments:    []time.Time{start, start.AddDate(0, 1, 0)},
		rules:      invoicing.Rules{Grace: time.Hour, Readings: invoicing.Readings{QuantityDecimal: d.oneIn(2)}},
		lag:        pick(d, time.Minute, time.Minute, time.Minute, 70*time.Minute, 70*time.Minute, 3*time.Hour),
		floatSums:  d.oneIn(2),
		stream:     d.oneIn(6),
		edges:      noEdges,
		learnEvery: 15 * time.Minute,
		sumsGrace:  15 * time.Minute,
	}
	fast := settings{window: time.Hour, every: 30 * time.Second, grace: 2 * time.Minute, byRegion: d.oneIn(3)}
	p.meters = []*meter{{name: sum, before: fast}}
	r := &recovery{
		plan:  p,
		loss:  pick(d, noLoss, failover, failover, restore, restore),
		hour:  start.Add(2*day + d.below(7*day)).Truncate(time.Hour),
		delay: pick(d, 5*time.Hour, 25*time.Hour, 25*time.Hour, 3*day, 6*day),
	}
	r.planRuns()
	const accounts = 5
	for i := range accounts {
		a := r.drawAccount(d, fmt.Sprint("t", i))
		r.accounts = append(r.accounts, a)
		p.tenants = append(p.tenants, a.tenant)
	}
	return r
}

// planRuns has weir run when usage comes, and often enough afterwards to compare an hour twice and send a correction.
func (r *recovery) planRuns() {
	add := func(from time.Time, offsets ...time.Duration) {
		for _, offset := range offsets {
			r.runs = append(r.runs, run{at: from.Add(offset)})
		}
	}
	add(r.moments[0], catchesUp, 5*time.Hour)
	add(r.hour, keptRun, lostRun, lastRun, resumedRun, nextRun, burstRun)
	add(r.hour.Add(time.Hour), 16*time.Minute, 32*time.Minute, 48*time.Minute, 3*time.Hour, 11*time.Hour)
	add(r.hour.Add(r.delay), 0, 2*time.Hour, 9*time.Hour, 17*time.Hour)
	add(r.end(), -48*time.Hour, -5*time.Hour, 5*time.Hour, 30*time.Hour)
	slices.SortFunc(r.runs, func(a, b run) int { return a.at.Compare(b.at) })
	r.runs = slices.Compact(r.runs)
}

func (r *recovery) drawAccount(d dice, key string) *account {
	month := period{start: r.moments[0], end: r.end(), planned: r.end(), ending: renewal}
	s := &subscription{meters: r.meters, flexible: d.oneIn(2), intervals: 1, periods: []period{month}}
	a := &account{tenant: &tenant{key: key, subscriptions: []*subscription{s}, ledger: map[*meter][]*row{}}}
	floats := d.oneIn(2)
	regions := pick(d, []string{"eu"}, []string{"eu", "us"})
	// use draws a row of each region, shortly before a time.
	use := func(before time.Time, least quantity) (rows []*row) {
		for _, region := range regions {
			at := before.Add(-time.Second - d.below(20*time.Second))
			next := &row{at: at, recorded: at, region: region, value: least + unit*quantity(d.IntN(20))}
			if floats {
				next.value += quantity(d.IntN(int(unit)))
				next.digits = fmt.Sprintf("%014d", d.Int64N(1e14))
			}
			rows = append(rows, next)
		}
		a.record(rows...)
		a.used = append(a.used, rows...)
		return rows
	}
	first := use(r.moments[0].Add(5*time.Hour), 1200*unit)
	use(r.end().Add(-48*time.Hour), unit)
	use(r.end().Add(-5*time.Hour), unit)
	if d.oneIn(2) { // it is taken back weeks later
		fix := *first[0]
		fix.value = -fix.value
		fix.recorded = r.end().Add(-49 * time.Hour)
		a.record(&fix)
		a.used = append(a.used, &fix)
	}
	r.drawBadHour(d, a, func(before time.Duration, least quantity) []*row { return use(r.hour.Add(before), least) })
	return a
}

// drawBadHour draws an account's usage before the copy, until the crash and afterwards, and what becomes of its lost rows.
func (r *recovery) drawBadHour(d dice, a *account, use func(before time.Duration, least quantity) []*row) {
	if d.oneIn(3) {
		use(keptRun, unit)
	}
	var lost, later, burst []*row
	for _, before := range []time.Duration{lostRun, lastRun} {
		if !d.oneIn(3) {
			lost = append(lost, use(before, unit)...)
		}
	}
	sent := len(lost) > 0
	if !d.oneIn(4) { // no run comes before the crash
		lost = append(lost, use(crashesAt, unit)...)
	}
	if d.oneIn(2) {
		later = slices.Concat(use(resumedRun, unit), use(nextRun, unit))
		if !d.oneIn(3) {
			burst = use(burstRun, 500*unit)
		}
	}
	again := pick(d, r.hour.Add(resumedRun), r.hour.Add(r.delay), r.hour.Add(r.delay), r.hour.Add(r.delay), time.Time{})
	if r.loss == noLoss {
		return
	}
	a.lostItems = sent
	a.recordedAt = again
	if again.IsZero() {
		a.forgotten = lost
	} else {
		for _, original := range lost {
			repeat := *original
			repeat.recorded = again
			a.record(&repeat)
		}
	}
	switch {
	case r.stream: // its responses don't say which identifiers are new
		a.doubtful = slices.Concat(lost, later, burst)
	case sent:
		a.doubtful = slices.Concat(lost, later)
	}
}

// record adds rows to the ledger of the account's only meter.
func (a *account) record(rows ...*row) { a.addRows(a.subscriptions[0].meters[0], rows) }

// hasLateSums reports whether Stripe's sums of an hour may still grow when relays first compare them.
func (r *recovery) hasLateSums() bool { return r.lag > r.sumsGrace }

func (r *recovery) String() string {
	return fmt.Sprintf("%s, rows again after %v, sums %v late, stream %t", r.loss, r.delay, r.lag, r.stream)
}
