package invoice

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/core/turn"
	"github.com/weir-relay/weir/machine"
)

// progress is weir.reconcilers.invoices_progress. A relay of an earlier release drops the fields that it doesn't know.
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
	Updated            []string            `json:"updated,omitempty"`  // customers whose carries are to be checked again
	Revised            []string            `json:"revised,omitempty"`  // invoices that are to be read again
	Expired            []int64             `json:"expired,omitempty"`  // for each database, the sum of the expired items' ids
	Waits              map[int64]wait      `json:"waits,omitempty"`    // by line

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

	// OldPrices is kept as it is, for a relay of release 0.4.0 that runs beside this one or after it.
	OldPrices json.RawMessage `json:"price_history,omitempty"`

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

// drain empties a list of the progress, a portion at a time.
func (r *round) drain(ctx context.Context, queue *[]string, do func(some []string) error) error {
	size := firstPortion
	for len(*queue) > 0 {
		n := min(size, len(*queue))
		began := time.Now()
		if err := do((*queue)[:n:n]); err != nil {
			return err
		}
		size = nextPortion(size, began)
		*queue = (*queue)[n:]
		if err := r.checkpoint(ctx, len(*queue) > 0); err != nil {
			return err
		}
	}
	return nil
}

const checkpointSQL = `, invoices_progress = $4::text::jsonb, allotment = $5`

// checkpoint saves the progress if more portions follow, or if the last save is a while ago. It returns errPaused if
// the time is up. ALL THAT THE PROGRESS HAS PASSED MUST BE STORED, OR BE IN ONE OF ITS LISTS.
func (r *round) checkpoint(ctx context.Context, more bool) error {
	p := &r.saving
	paused := time.Now().After(p.deadline)
	if since := time.Since(p.saved); !paused && (since < p.cost || !more && since < portionTakes) {
		return ctx.Err()
	}
	if err := r.save(ctx); err != nil || !paused {
		return err
	}
	return errPaused
}

func (r *round) save(ctx context.Context) error {
	p := &r.saving
	if err := errors.Join(ctx.Err(), r.spend(ctx)); err != nil {
		return err
	}
	allotment := r.Position.allotment(r.feed, r.now)
	text, err := json.Marshal(&r.progress)
	if err == nil {
		err = p.turn.Save(ctx, checkpointSQL, string(text), allotment)
	}
	p.saved = time.Now()
	p.cost = time.Duration(len(text)/savedPerSecond) * time.Second
	return machine.Wrap("save how far invoices are compared", err)
}

// errPaused ends a round whose time is up. Its progress is saved, and the next one is due at once.
var errPaused = errors.New("the round goes on in the next turn")

// saving is what a round knows about its turn and its saves.
type saving struct {
	turn     turn.Turn
	deadline time.Time
	saved    time.Time
	cost     time.Duration // of that save, by savedPerSecond
	spent    int           // the requests that are deducted
}
