// Package progress has how far a lane's rounds have come, and whom they have yet to look at. The round that has the turn
// saves it as JSON, so the names of its keys must stay. A person's command only reads it.
package progress

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/events"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
)

// Progress is weir.reconcilers.invoices_progress.
type Progress struct {
	Mode     string          `json:"mode"`
	From     time.Time       `json:"from"` // all invoices that were created since then are read
	Position feeds.Position  `json:"position"`
	Events   events.Progress `json:"events,omitzero"`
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
	Waits              map[int64]Wait      `json:"waits,omitempty"`    // by line

	// Answered are the answers by which the gaps are judged, also when a person's command judges one again.
	Answered freeusage.Answers `json:"answered"`

	// Deleted has when each customer was deleted, for the recent deletions. Gaps are judged by it too.
	Deleted map[string]time.Time `json:"deleted,omitempty"`

	// These are for the search among new customers, between two sweeps.
	SearchedAt  time.Time `json:"searched_at,omitzero"`
	Unsure      []string  `json:"unsure,omitempty"`       // customers whose usage was too recent to tell, or has a question
	ListingCost int       `json:"listing_cost,omitempty"` // the requests of a sweep's latest listing

	// Refused is a request for which the key lacks a permission. Until NextRound, turns only repeat it.
	Refused   string    `json:"refused,omitempty"`
	NextRound time.Time `json:"next_round,omitzero"`

	CompareTurn int `json:"compare_turn,omitempty"` // says which of the customers with only equal lines a sweep takes
	SurveyTurn  int `json:"survey_turn,omitempty"`

	// These say where a round was interrupted. If they are dropped, the next sweep does their work.
	Stage      Stage     `json:"stage,omitempty"`
	SweepBegan time.Time `json:"sweep_began,omitzero"` // of one that hasn't compared all lines, or lacks new invoices
	ToScan     []string  `json:"unseen,omitempty"`     // customers whose items are older than the first round
	Due        []string  `json:"due,omitempty"`        // customers whose lines are to be compared again
	ToSweep    []string  `json:"unsurveyed,omitempty"` // customers whom the sweep has yet to search for usage without a line
	Listings   int       `json:"listings,omitempty"`   // of subscriptions, begun since one has ended
	ToAsk      []string  `json:"unasked,omitempty"`    // watched ones whom the round has yet to search
	Settling   *Settling `json:"settling,omitempty"`

	Appointments []time.Time `json:"-"` // at which the next round is due, if they are still to come
}

// Stage is how far a round has come. One that continues it repeats only the reading of new items and invoices.
type Stage int

// The stages, in their order.
const (
	Starting  Stage = iota
	Comparing       // all customers who are due are listed
	Searching       // so are those who may have usage without a line
)

// Settling is a pass over the accounts that are due, in their order.
type Settling struct {
	Began   time.Time      `json:"began"`
	After   [2]string      `json:"after"`   // the last account
	Updated int            `json:"updated"` // how many of Progress.Updated it has begun with
	Waits   map[int64]Wait `json:"waits"`
	Failed  []string       `json:"failed"` // customers
}

// Sweeping reports whether a sweep has yet to compare all lines.
func (p *Progress) Sweeping() bool { return !p.SweepBegan.IsZero() }

// Surveying reports whether a sweep has yet to list the subscriptions, or to search some customers.
func (p *Progress) Surveying() bool { return p.SweepsUntilListing < 0 || len(p.ToSweep) > 0 }

// Predates reports whether a period that has ended at some time was invoiced under an earlier release.
func (p *Progress) Predates(end time.Time) bool { return end.Add(time.Hour).Before(p.Upgraded) }

// CustomersAtOnce is how many customers' lines and gaps a round holds in memory, at most.
const CustomersAtOnce = 100

// Wait is the latest verdict about a line that is unsettled.
type Wait struct {
	LastDay time.Time `json:"last_day,omitzero"` // see settle.Verdict
	Next    time.Time `json:"next"`              // until then, the provider is only asked again if State changes
	State   string    `json:"state"`
	Quiet   bool      `json:"quiet,omitempty"` // it needs no person
}

const progressSQL = `SELECT now(), coalesce((SELECT invoices_progress FROM weir.reconcilers WHERE exporter = $1), '{}')`

// Read returns what a lane's rounds have saved, and the database's time.
func Read(ctx context.Context, c *scope.Config) (_ *Progress, now time.Time, _ error) {
	var saved Progress
	err := c.DB.QueryRow(ctx, progressSQL, c.Lane).Scan(&now, &saved)
	return &saved, now, fetch.Wrap("read how far invoices are compared", err)
}
