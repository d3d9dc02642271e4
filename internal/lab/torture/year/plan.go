package year

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// Story is what a seed doesn't decide.
type Story struct {
	// Metronome bills there instead of at Stripe.
	Metronome bool
	// Days is for how long customers come and go. One more period follows. Below 90, periods are weeks.
	Days int
	// Every saves runs, which cost more than all else. weir runs on only one in so many evenings of the days on which
	// nothing ends, and above 1 it learns of half the changes only in the evening. Defaults to 1.
	Every int
	// Accounts is how many companies use the application. Defaults to 8 in a year, and more in a short story.
	Accounts int
	// Restless accounts all pay for levels, peaks and keys. They change prices and correct rows far more often.
	Restless bool
	// Plain leaves out flushes, floats, rows that are dated ahead, busy windows and slips.
	Plain bool
	// Slips are the operator's slips, as far as they fit the seed. Nil: the seed draws them.
	Slips []Slip
	// Proposed sellers have only the standing answers that weir init and the README propose.
	Proposed bool
	// Mistake is planted, unless it is empty. The seed ends when it is found. Such a story is plain.
	Mistake Mistake
}

// Mistake is something wrong that the seller does to one customer.
type Mistake string

// The mistakes.
const (
	Overlap   Mistake = "overlap"   // two subscriptions bill the same usage
	Draft     Mistake = "draft"     // a cancellation stops an invoice from being finalized; only at Stripe
	NoPrice   Mistake = "price"     // a payer's subscription lacks a meter
	Forgotten Mistake = "forgotten" // the application never names a subscriber's customer
	// Unsubscribed is a customer whose subscription is never created, in a company without a free tier; only at Stripe.
	Unsubscribed Mistake = "unsubscribed"
)

const (
	day     = 24 * time.Hour
	anchors = 3 // moments in a period
	evening = 22*time.Hour + 30*time.Minute

	sendsAt  = -115 * time.Second // from a moment: the period's last two minutes have begun
	learnsAt = 16 * time.Minute   // reconcile.interval has passed
	grace    = 2 * time.Minute    // of a window
	peakWait = 5 * time.Minute    // the setting every, as weir init writes it
)

// The aggregates.
const (
	sum      = "sum"
	count    = "count"
	maximum  = "max"
	unique   = "unique"
	last     = "last"
	weighted = "time_weighted"
)

// attached is the meter whose rows are in the application's own table.
const attached = "tokens"

type meter struct {
	name, aggregate string
	repeat          bool
	allowance       int64 // what a price may include: about half of a period's usage
}

// adds reports whether usage of different times adds up, so that it can be carried.
func (m meter) adds() bool {
	return m.aggregate == sum || m.aggregate == count || m.aggregate == weighted
}

// addsRows reports whether the meter is a sum or a count.
func (m meter) addsRows() bool { return m.aggregate == sum || m.aggregate == count }

// plan is everything that a seed decides.
type plan struct {
	Story
	dice
	first    [anchors]time.Time
	changes  int // subscriptions change at the moments before this one
	rules    invoicing.Rules
	lag      time.Duration   // until the provider has processed an event
	view     bool            // the application says who pays in a view, and not in weir.customers
	choices  map[fate]choice // the seller's; without one, the limit covers a remainder
	upTo     int64           // the cents that the seller waives for a cause, unless its choice is waive or ask
	meters   []meter
	waits    map[meter]time.Duration // the setting every, where the seller has chosen one
	runs     []run
	flushes  map[time.Time][]string // tenants, by the run that serves them
	accounts []*account
	slips    map[Slip]time.Time

	setsPace bool // see world.once

	planted, evident time.Time // of the mistake
}

// choice is what the seller wants for usage that it has left off an invoice.
type choice string

const (
	waive choice = "waive"
	carry choice = "carry"
	ask   choice = "ask"
)

// waivesUpTo returns how many of the units that a line loses the seller's standing answer covers.
func (p *plan) waivesUpTo(l *line) int64 {
	if chosen := p.choices[l.cause()]; chosen == waive || chosen == ask {
		return 0
	}
	return p.upTo / l.price.unit
}

// tariff is the prices of a subscription.
type tariff struct {
	prices  map[meter]price
	yearly  bool
	version int // tells it from the subscription's earlier ones
}

// price is the cents for each unit beyond the included ones.
type price struct{ included, unit int64 }

func (p price) cost(units int64) int64 { return max(units-p.included, 0) * p.unit }

// change replaces all prices within a period.
type change struct {
	at       time.Time
	tariff   tariff
	prorated bool
}

// run is one weir run --once.
type run struct {
	at     time.Time
	doctor bool // weir doctor follows
}

// account is a company that uses the application.
type account struct {
	name          string
	tenants       []string
	meters        []meter // that it pays for
	included      []meter // that it uses for nothing
	habit         habit
	size          int64 // its values are so many times those of an ordinary one
	subscriptions []*subscription
	rows          map[meter][]row // by their time
}

// habit is how the application says that an account pays.
type habit string

const (
	keeps   habit = "keeps the customer's id"
	clears  habit = "clears the id at the end"
	vouches habit = "sets paying"
)

// subscription is the story of a subscription or contract.
type subscription struct {
	customer string
	meters   []meter
	flexible bool
	mayPause bool // its trial ends in a pause unless it has a card
	missing  bool // the application never creates it
	payment  payment
	told     time.Time // when the application says that the account pays; zero if it never does
	periods  []period
	habit    Slip      // why its customer has another price on its meter, or ""
	second   time.Time // when that one is added
}

func (s *subscription) start() time.Time { return s.periods[0].start }
func (s *subscription) final() period    { return s.periods[len(s.periods)-1] }

// payment is what becomes of the first one.
type payment string

const (
	paid      payment = "paid at once"
	paidLater payment = "declined, and paid later"
	retried   payment = "paid after another subscription was declined"
	neverPaid payment = "declined for good"

	paysAfter = 2 * time.Hour
)

type period struct {
	start, end time.Time
	planned    time.Time // the end that the provider shows at the start
	tariff     tariff    // at its start
	changes    []change
	trial      bool
	declined   bool // its invoice is paid only at the second attempt
	ending     ending
}

// ending is why a period ends.
type ending string

const (
	renewal     ending = "renewal"
	restart     ending = "restart of the period"
	newPlan     ending = "change of plan that restarts the period"
	pause       ending = "pause"
	cancelAtEnd ending = "cancellation at the period's end"
	cancelNow   ending = "cancellation with a last invoice"
	walkAway    ending = "cancellation without an invoice"
	deletion    ending = "deletion of the customer"
)

func (e ending) cancels() bool { return e != renewal && e != restart && e != newPlan && e != pause }

// row is a row of usage. For a time-weighted meter, it is a level of 1 for value seconds, within an hour and a line.
type row struct {
	tenant, key   string
	at, recorded  time.Time
	value         int64  // negative in the correction of a sum or count
	digits        string // the decimals of a float, with their point
	region        int
	starts, stops bool      // the level changes at its start, and at its end
	decided       time.Time // when a person tells whether it is owed at two prices, if that is in doubt
	enqueued      bool      // a slip writes it, as an outbox row or beside one
	table         string    // the application's table that has it, unless that is requests
}

func (p *plan) weekly() bool { return p.Days < 90 }

func (p *plan) lane() string {
	if p.Metronome {
		return "metronome"
	}
	return "stripe"
}

// moment returns the time at which subscriptions can begin, renew or change for the k-th time.
func (p *plan) moment(k int) time.Time {
	if p.weekly() {
		return p.first[k%anchors].AddDate(0, 0, 7*(k/anchors))
	}
	return p.first[k%anchors].AddDate(0, k/anchors, 0)
}

// moments is how many moments weir sees: the last change is then invoiced.
func (p *plan) moments() int { return p.changes + anchors }

func (p *plan) start() time.Time { return p.first[0].Truncate(day).Add(-day) }
func (p *plan) end() time.Time   { return p.runs[len(p.runs)-1].at }

// nextRun returns the time of the first run that is at or after all these times.
func (p *plan) nextRun(times ...time.Time) time.Time {
	i, _ := slices.BinarySearchFunc(p.runs, latest(times...), func(r run, t time.Time) int { return r.at.Compare(t) })
	return p.runs[min(i, len(p.runs)-1)].at
}

// nextEvening returns the first evening's run that is at or after a time, or else the last one.
func (p *plan) nextEvening(from time.Time) time.Time {
	if i := slices.IndexFunc(p.runs, func(r run) bool { return r.doctor && !r.at.Before(from) }); i >= 0 {
		return p.runs[i].at
	}
	return p.end()
}

func latest(times ...time.Time) time.Time   { return slices.MaxFunc(times, time.Time.Compare) }
func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }
func nextHour(t time.Time) time.Time        { return t.Truncate(time.Hour).Add(time.Hour) }
func stamp(t time.Time) string              { return t.UTC().Format(time.DateTime) }

// dice draws from a seed.
type dice struct{ *rand.Rand }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// below returns a duration in whole seconds.
func (d dice) below(limit time.Duration) time.Duration {
	return time.Duration(d.Int64N(int64(limit))).Truncate(time.Second)
}

func pick[T any](d dice, among ...T) T { return among[d.IntN(len(among))] }

// fate is what the provider does with a line's usage.
type fate string

const (
	invoiced   fate = "invoiced"
	dropped    fate = "dropped"    // by a price change in classic mode
	unprorated fate = "unprorated" // left by a flexible change without proration
	uninvoiced fate = "uninvoiced" // left by a cancellation without an invoice

	late fate = "late" // of the usage that misses an invoiced line
)

// cause returns why some of the line's usage may be on no invoice.
func (l *line) cause() fate {
	if l.fate == invoiced {
		return late
	}
	return l.fate
}

// waivable reports whether the seller may have meant to waive the usage.
func (f fate) waivable() bool { return f == unprorated || f == uninvoiced }
