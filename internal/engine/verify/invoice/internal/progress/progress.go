package invoice

import (
	"maps"
	"time"

	"github.com/weir-relay/weir/internal/core/allowance"
	"github.com/weir-relay/weir/internal/core/free"
	"github.com/weir-relay/weir/internal/core/settle"
)

// progress is weir.reconcilers.invoices_progress.
type progress struct {
	Mode     string    `json:"mode"`
	From     time.Time `json:"from"` // all invoices that were created since then are read
	Position Position  `json:"position"`
	Events   events    `json:"events,omitzero"`
	// SeenIn has each database's highest item id at the last two rounds, by label. Each item is looked at twice, since
	// ids commit in any order. The sweep finds what commits later still.
	SeenIn             map[string][2]int64 `json:"seen_in,omitempty"`
	Seen               [2]int64            `json:"seen"`      // an earlier release leaves this instead, for one database
	ActiveAt           time.Time           `json:"active_at"` // when a round last saw a new item
	ReadAt             time.Time           `json:"read_at"`   // when one last read all new invoices
	SweptAt            time.Time           `json:"swept_at"`
	SettledAt          time.Time           `json:"settled_at"`
	Upgraded           time.Time           `json:"upgraded,omitzero"`  // ReadAt, as an earlier release has left it
	SweepProblem       string              `json:"unswept,omitempty"`  // why that sweep was incomplete
	SweepsUntilListing int                 `json:"unlisted,omitempty"` // how many sweeps list no subscriptions; below 0, one is to
	Watched            []string            `json:"watched,omitempty"`  // customers who may have usage without a line
	Updated            []string            `json:"updated,omitempty"`  // customers whose carries and waits are to be checked again
	Revised            []string            `json:"revised,omitempty"`  // invoices that are to be read again
	Expired            []int64             `json:"expired,omitempty"`  // for each database, the sum of the expired items' ids
	Waits              map[int64]wait      `json:"waits,omitempty"`    // by line

	// Answered are the answers by which the gaps are judged, also when a person's command judges one again.
	Answered free.Answers `json:"answered"`

	// These are for searchNew.
	SearchedAt  time.Time `json:"searched_at,omitzero"`
	Unsure      []string  `json:"unsure,omitempty"`       // see noteUnsure
	ListingCost int       `json:"listing_cost,omitempty"` // the requests of a sweep's latest listing

	// Refused is a request for which the key lacks a permission. Until NextRound, turns only repeat it.
	Refused   string    `json:"refused,omitempty"`
	NextRound time.Time `json:"next_round,omitzero"`

	CompareTurn int `json:"compare_turn,omitempty"` // see round.resting
	SurveyTurn  int `json:"survey_turn,omitempty"`

	// These say where a round was interrupted. If they are dropped, the next sweep does their work.
	Stage      stage     `json:"stage,omitempty"`
	SweepBegan time.Time `json:"sweep_began,omitzero"` // of one that hasn't compared all lines, or lacks new invoices
	ToScan     []string  `json:"unseen,omitempty"`     // customers whose items are older than the first round
	Due        []string  `json:"due,omitempty"`        // customers whose lines are to be compared again
	ToSweep    []string  `json:"unsurveyed,omitempty"` // customers whom the sweep has yet to search for usage without a line
	Listings   int       `json:"listings,omitempty"`   // of subscriptions, begun since one has ended
	ToAsk      []string  `json:"unasked,omitempty"`    // watched ones whom the round has yet to search
	Settling   *settling `json:"settling,omitempty"`

	appointments []time.Time // at which the next round is due, if they are still to come
}

// stage is how far a round has come. One that continues it repeats only the reading of new items and invoices.
type stage int

const (
	starting  stage = iota
	comparing       // all customers who are due are listed
	searching       // so are those who may have usage without a line
)

// settling is a pass over the accounts that are due, in their order.
type settling struct {
	Began   time.Time      `json:"began"`
	After   [2]string      `json:"after"`   // the last account
	Updated int            `json:"updated"` // how many of progress.Updated it has begun with
	Waits   map[int64]wait `json:"waits"`
	Failed  []string       `json:"failed"` // customers
}

func (p *progress) sweeping() bool { return !p.SweepBegan.IsZero() }

// surveying reports whether a sweep has yet to list the subscriptions, or to search some customers.
func (p *progress) surveying() bool { return p.SweepsUntilListing < 0 || len(p.ToSweep) > 0 }

// predates reports whether a period that has ended at some time was invoiced under an earlier release.
func (p *progress) predates(end time.Time) bool { return end.Add(time.Hour).Before(p.Upgraded) }

const (
	day = 24 * time.Hour
	// recent is for how long after its end a settled line is compared again.
	recent = 2 * lookBack
	// customersAtOnce is how many customers' lines and gaps a round holds in memory, at most.
	customersAtOnce = 100
)

// wait is the latest verdict about a line that is unsettled.
type wait struct {
	LastDay time.Time `json:"last_day,omitzero"` // see settle.Verdict
	Next    time.Time `json:"next"`              // until then, the provider is only asked again if State changes
	State   string    `json:"state"`
	Quiet   bool      `json:"quiet,omitempty"` // it needs no person
}

const progressSQL = `SELECT now(), coalesce((SELECT invoices_progress FROM weir.reconcilers WHERE exporter = $1), '{}')`

const (
	// firstPortion is how many customers each step of a round begins with, so that it gets somewhere even if it is soon killed.
	firstPortion = 25
	// portionTakes is about how long a portion should take.
	portionTakes = 10 * time.Second
	// savedPerSecond limits how many bytes of progress a round writes.
	savedPerSecond = 100_000
)

// nextPortion returns how many customers follow a portion of some size that began at a time.
func nextPortion(size int, began time.Time) int {
	fit := size * int(portionTakes.Milliseconds()) / int(time.Since(began).Milliseconds()+1)
	return max(1, min(fit, 2*size, customersAtOnce))
}

// events is how far an updateFeed has been read.
type events struct {
	Known  settle.Span `json:"known"`          // no update of this time is missing
	Since  time.Time   `json:"since"`          // where the next listing begins
	Newest time.Time   `json:"newest"`         // of all updates
	Began  time.Time   `json:"began"`          // when the latest listing did
	Page   string      `json:"page,omitempty"` // where it continues, unless it is finished
}

// known returns the time whose terms follow from weir.terms and the present subscriptions.
func (e *events) known() settle.Span {
	if e.Page != "" {
		return settle.Span{}
	}
	return e.Known
}

// coming reports whether the events up to a time aren't all read, but soon will be. After two days without a complete
// listing, they no longer count as coming.
func (e *events) coming(upTo, now time.Time) bool {
	if e.Page != "" {
		return true
	}
	return now.Sub(e.Known.End) < 2*day && e.Known.End.Before(upTo.Add(settle.EventLag))
}

const (
	// paidFor is how long a paid invoice counts. It bridges a month of 31 days.
	paidFor = 32 * 24 * time.Hour
	// leastVisited is the least number of customers for whom a provider without an allotment is given one.
	leastVisited = 500
)

// allotment returns how many reads the provider allows the account in 30 days, as far as its invoices show. It forgets
// those that no longer count. A provider that is asked customer by customer has no such rule, so each customer counts.
func (p *Position) allotment(feed Feed, now time.Time) int {
	if _, visits := feed.(*visitor); visits {
		return allowance.PerPayment * max(leastVisited, len(p.Visits))
	}
	payments := 0
	oldest := now.Add(-paidFor).UTC().Format(time.DateOnly)
	maps.DeleteFunc(p.Paid, func(day string, _ int) bool { return day <= oldest })
	for _, n := range p.Paid {
		payments += n
	}
	return allowance.PerPayment * payments
}
