package periods

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Learner learns the billing periods of one lane's customers. The learners of all relays take turns.
type Learner struct {
	DB DB
	// Databases are all that bill to the account, if there are several. DB is the first, and gives the others their edges.
	Databases []Database
	Lane      string
	Meters    []Meter // without any, it only looks for wrong subscriptions
	// One of Provider and Schedules is required.
	Provider  Provider
	Schedules Schedules
	Allowance Allowance
	// Usage adds up the usage of a meter that some customers have had, each from its own time on. It may be nil.
	Usage    func(ctx context.Context, event string, since map[string]time.Time, now time.Time) (Used, error)
	Interval time.Duration // between rounds
	// InvoiceGrace is that of provider.Provider. Defaults to Stripe's.
	InvoiceGrace time.Duration
	Logger       *slog.Logger
	// OnDeleted is called after a round that has found a deleted customer, and again once it shows whether that
	// customer's usage goes on: see Deleted. It may be nil.
	OnDeleted func(context.Context) error
}

// State is how far a lane has come.
type State struct {
	Lane string    `json:"-"`
	Now  time.Time `json:"-"` // when States read it
	// Followed is when the changes were last read to their end, and Listed when all subscriptions were, in so many Pages.
	// While changes can't be read, Followed stays behind, as far as the provider may still list them.
	Followed time.Time `json:"followed,omitzero"`
	Listed   time.Time `json:"listed,omitzero"`
	Pages    int       `json:"pages,omitempty"`
	// Missed is from when on changes may have expired unread. The next listing makes up for them.
	Missed time.Time `json:"missed,omitzero"`
	// Denied is why the key may not learn periods at all, and Blind why it may not read changes.
	Denied string `json:"denied,omitempty"`
	Blind  string `json:"blind,omitempty"`
	// Error is why rounds fail, and Failing since when they fail or are cut short.
	Error   string    `json:"error,omitempty"`
	Failing time.Time `json:"failing,omitzero"`
	// Meters lists the name of each meter with the provider's id.
	Meters json.RawMessage `json:"meters,omitempty"`
	// MeterIDs has the id of each of the account's meters, by its event name. It is empty if periods hold for all meters.
	MeterIDs map[string]string `json:"meter_ids,omitempty"`
	// Conflicts are the first 20.
	Conflicts []Conflict `json:"conflicts,omitempty"`
	// Overlaps are those that nobody had dismissed. Standings has the subscriptions that were asked about.
	Overlaps  []Overlap `json:"overlaps,omitempty"`
	Standings Standings `json:"standings,omitempty"`
	// Replaced has the deactivated meters that subscriptions still bill.
	Replaced []Replaced `json:"replaced,omitempty"`
	// Deleted has when each subscriber was deleted, for about a day.
	Deleted map[string]time.Time `json:"deleted,omitempty"`
	// Unnamed are the first 20, as of Searched. SearchAt is when a Directory is next listed for them.
	Unnamed  []Unnamed `json:"unnamed,omitempty"`
	Searched time.Time `json:"searched,omitzero"`
	SearchAt time.Time `json:"search_at,omitzero"`
	// Cancelled are the customers that were Unnamed while their subscription ran. Cancelling it ends that problem.
	Cancelled []string `json:"cancelled,omitempty"`
	// Trials says of the subscriptions that ended without a tenant whether each was only a trial, by their ids.
	Trials map[string]bool `json:"trials,omitempty"`
	// Woken is when a round last asked for unlisted customers whose rows haven't changed.
	Woken time.Time `json:"woken,omitzero"`
	// Hurried is until when the share of early rounds is used up: see Learner.Hurry.
	Hurried time.Time `json:"hurried,omitzero"`

	// Term names the database that has learnt these periods for several, and since when it has been the first.
	Term string `json:"term,omitempty"`
	// In the first database, Behind says which others the latest round couldn't give their edges, and why. Gathered has the labels of
	// those whose periods it has taken over, until they have got its own.
	Behind   []string `json:"behind,omitempty"`
	Gathered []string `json:"gathered,omitempty"`
	// In the others, From is the label of the first. It should give them their edges Every so often, and last did at Given. If it
	// never has, they are Awaited since then.
	From    string        `json:"from,omitempty"`
	Every   time.Duration `json:"every,omitempty"`
	Given   time.Time     `json:"given,omitzero"`
	Awaited time.Time     `json:"awaited,omitzero"`
	// Held is what Holds returns in the first.
	Held []Hold `json:"held,omitempty"`
}

const (
	// roundWithin limits a round.
	roundWithin = 30 * time.Minute
	// deniedFor is how many intervals a key that was denied rests.
	deniedFor = 4
)

// resultSQL has no fence, since a round may take much longer than its lease. Two rounds at once only waste requests.
const resultSQL = `UPDATE weir.audits SET at = $2, next_at = $3, result = $4::text::json WHERE kind = $1`

// RunIfDue makes a round if one is due, and returns how long it is until the next. It returns an error only if the
// database fails: what goes wrong at the provider is logged, and kept in the State.
func (l *Learner) RunIfDue(ctx context.Context) (next time.Duration, err error) {
	retry := min(l.Interval, time.Minute)
	r := round{Learner: l, state: &State{}}
	task := joblease.Task{DB: l.DB, Column: joblease.Periods, Key: kind + l.Lane, Lease: retry, Longest: deniedFor * l.Interval}
	l.Hurry(ctx)
	taken, err := task.Take(ctx, r.state)
	if err != nil {
		return retry, fetch.Wrap("learn billing periods", err)
	}
	if !taken.Mine {
		return min(taken.Wait, l.Interval), nil
	}
	r.began = taken.Now
	r.now = taken.Now.UTC().Truncate(time.Second)
	if r.state.From != "" { // it has become the first, and has only its own customers' periods
		*r.state = State{Followed: r.state.Followed}
	}
	if len(l.Databases) < 2 {
		r.state.Term, r.state.Behind, r.state.Gathered = "", nil, nil
	} else if r.state.Term == "" {
		r.state.Term = l.Databases[0].Label + " " + r.now.Format(time.RFC3339)
	}
	if r.now.Sub(r.state.Woken) >= wakeEvery {
		r.state.Woken = r.now
	}
	next = r.learnAndGive(ctx, retry)
	text, err := json.Marshal(r.state)
	if err == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_, err = l.DB.Exec(ctx, resultSQL, kind+l.Lane, r.now, r.now.Add(next), string(text))
	}
	if err == nil && r.tellsDeleted && l.OnDeleted != nil {
		return next, l.OnDeleted(ctx)
	}
	return next, fetch.Wrap("save the progress of reading billing periods", err)
}

// learnAndGive does the work of a round, notes its outcome in the state, and returns the time until the next round.
// If the relay is stopped meanwhile, the next round is due at once.
func (r *round) learnAndGive(ctx context.Context, retry time.Duration) time.Duration {
	held := r.state.Holds()
	err := r.run(ctx)
	err = cmp.Or(err, r.noteReleases(ctx, held))
	if err != nil && stopped(ctx) {
		r.noteStop()
		return 0
	}
	next := r.note(err, retry)

	behind := r.state.Behind
	r.giveAll(ctx)
	if stopped(ctx) {
		r.state.Behind = behind // the other databases aren't at fault
		return 0
	}
	if r.again {
		return min(next, time.Second)
	}
	return next
}

// stopped reports whether the relay is being stopped. A round that runs out of time isn't stopped: it has failed.
func stopped(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

// noteStop records that a round was cut short. That happens in any deploy, so it neither raises a problem nor ends one,
// unless no round has reached its end for a whole interval.
func (r *round) noteStop() {
	s := r.state
	switch {
	case s.Denied != "" || s.Error != "": // the known cause stands
	case s.Failing.IsZero():
		s.Failing = r.now
	case r.now.Sub(s.Failing) >= r.Interval:
		s.Error = "relays keep being stopped before they finish reading the billing periods"
	}
}

// run reads, and derives the edges from whatever is known then: tenants may have changed customers.
func (r *round) run(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, roundWithin)
	defer cancel()
	defer func() {
		if errors.Is(err, ErrDenied) {
			r.state.Unnamed = nil
			r.state.Overlaps = nil
			r.state.Replaced = nil
			if len(r.Meters) > 0 {
				err = cmp.Or(assumeSubscribed(ctx, r.DB, r.Lane), err)
			}
		}
	}()
	if err := r.forgetDismissed(ctx); err != nil {
		return err
	}
	read := r.read
	if r.Schedules != nil {
		read = r.visit
		r.meters, err = r.Schedules.Meters(ctx)
	} else {
		r.meters, err = r.Provider.Meters(ctx)
	}
	if err != nil {
		r.meters = nil
		return err
	}
	if r.Schedules == nil {
		r.state.MeterIDs = r.meters
	}
	if r.left, err = r.Allowance.Left(ctx); err != nil {
		return err
	}
	unread := read(ctx)
	if len(r.Meters) == 0 {
		if unread != nil {
			return unread
		}
		return r.findWrong(ctx, true)
	}
	if unread == nil {
		unread = r.findDropped(ctx)
	}
	r.denied = errors.Is(unread, ErrDenied)
	if err = r.derive(ctx, r.DB, false); err != nil {
		return err
	}
	search := r.searchDue()
	if unread == nil {
		unread = r.findWrong(ctx, search)
	}
	if !search {
		return unread
	}
	r.state.Conflicts, err = r.conflicts(ctx, r.DB)
	if err = cmp.Or(err, unread); err != nil {
		return err
	}
	return r.findUnnamed(ctx)
}

// findWrong looks for subscriptions that bill usage twice, or not at all. See doubledItems for all.
func (r *round) findWrong(ctx context.Context, all bool) error {
	if err := r.findOverlaps(ctx, all); err != nil {
		return err
	}
	return r.findReplaced(ctx)
}

// searchDue paces the checks that read all tenants: the more there are, the rarer, down to once an hour. What they
// have found is checked in every round, so that it ends with its cause.
func (r *round) searchDue() bool {
	s := r.state
	rest := min(time.Duration(r.size/tenantsAtOnce)*r.Interval, time.Hour)
	return r.now.Sub(s.Searched).Abs() >= rest || len(s.Conflicts)+len(s.Unnamed) > 0
}

// note records the outcome of a round, logs it if it is new, and returns the time until the next.
func (r *round) note(err error, retry time.Duration) time.Duration {
	s, was := r.state, *r.state
	s.Denied, s.Error, s.Failing = "", "", time.Time{}
	switch {
	case err == nil:
		if was.Denied != "" || was.Error != "" {
			r.Logger.Info("billing periods can be read from the provider again", "problem", problem.Codes(Denied, Failing))
		}
		return r.Interval
	case errors.Is(err, ErrDenied):
		if s.Denied = err.Error(); was.Denied == "" {
			r.Logger.Warn("the API key isn't allowed to read billing periods from the provider", "error", err,
				"hint", MendDenied, "problem", Denied.Code)
		}
		return deniedFor * r.Interval
	}
	s.Error = err.Error()
	s.Failing = cmp.Or(was.Failing, r.now)
	if was.Error == "" {
		r.Logger.Warn("billing periods couldn't be read from the provider; weir keeps using the periods that it already knows",
			"error", err,
			"problem", Failing.Code)
	}
	longest := r.Interval
	if !errors.Is(err, errSpent) { // so that the problem ends soon after its cause
		longest = min(longest, 3*time.Minute)
	}
	return min(max(retry, r.now.Sub(s.Failing)), longest)
}

// MendDenied says what to do about a key that may not learn periods.
const MendDenied = "give the lane's API key the read permissions that the provider's page in docs/destinations lists. " +
	"Or insert the billing periods into weir.edges yourself: see docs/billing/periods.md"
