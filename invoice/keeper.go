package invoice

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// Keeper keeps a lane's stored results up to date. The keepers of a database take turns. All fields but Databases and
// CarryForward are required.
type Keeper struct {
	DB DB
	// Databases are as in Config.
	Databases []Database
	Lane      string
	Records   reconcile.Records
	// Feed returns a new reader of the account's invoices.
	Feed func() Feed
	// Reads is the lane's allowance of requests.
	Reads reconcile.Lender
	// Interval is the time between two rounds, by the database's clock.
	Interval time.Duration
	// CarryForward has the meters, by event name, whose late usage is carried forward without a person.
	CarryForward []string
}

const (
	// lease limits a round. Another relay takes over after that.
	lease = 10 * time.Minute
	// roundsPerSweep is how many intervals lie between two sweeps, which look at all customers.
	roundsPerSweep = 24
	// roundsIfDenied is how many intervals pass before a key that may not read invoices is tried again.
	roundsIfDenied = 6
)

// progress is weir.reconcilers.invoices_progress.
type progress struct {
	Mode     string       `json:"mode"`
	From     time.Time    `json:"from"` // all invoices that were created since then are read
	Position Position     `json:"position"`
	Prices   priceHistory `json:"price_history,omitzero"`
	// Seen has the highest item id at the last two rounds. Each item is looked at twice, since ids commit in any order.
	// The sweep finds what commits later still.
	Seen     [2]int64            `json:"seen"`
	SeenIn   map[string][2]int64 `json:"seen_in,omitempty"` // the same by label, for several databases
	ActiveAt time.Time           `json:"active_at"`         // when a round last saw a new item
	ReadAt   time.Time           `json:"read_at"`           // when one last read all new invoices
	SweptAt  time.Time           `json:"swept_at"`
	Unswept  string              `json:"unswept,omitempty"`  // why that sweep was incomplete
	Watched  []string            `json:"watched,omitempty"`  // customers who may have usage without a line
	Declined map[int64]string    `json:"declined,omitempty"` // by line, the amounts that couldn't be carried since the sweep
}

// takeTurnSQL takes a turn that is due. So is one beyond the longest rest ($3): the interval has been lowered.
const takeTurnSQL = `
UPDATE weir.reconcilers
   SET invoices_next_at = now() + $2 * interval '1 second'
 WHERE exporter = $1
   AND (invoices_next_at IS NULL OR invoices_next_at <= now() OR invoices_next_at > clock_timestamp() + $3 * interval '1 second')
RETURNING now(), invoices_next_at, coalesce(invoices_progress, '{}')`

// endTurnSQL keeps the progress only if $4 isn't null.
const endTurnSQL = `
UPDATE weir.reconcilers
   SET invoices_next_at = $3,
       invoices_progress = coalesce($4::text::jsonb, invoices_progress),
       invoices_problem = nullif($5, ''),
       invoices_at = CASE WHEN $5 = '' THEN now() ELSE invoices_at END
 WHERE exporter = $1
   AND invoices_next_at = $2`

// Outcome is what a round has done.
type Outcome struct {
	Ran     bool
	Carried []Decision
	Problem string // why it couldn't read all that it needed from the provider, or ""
}

// RunIfDue runs a round, unless it isn't due or another keeper has the turn. What the provider refuses is no error, but
// the outcome's Problem.
func (k *Keeper) RunIfDue(ctx context.Context) (Outcome, error) {
	left, err := k.Reads.Left(ctx)
	if err != nil {
		return Outcome{}, err
	}
	feed := k.Feed()
	r := &round{Keeper: k, config: Config{DB: k.DB, Databases: k.Databases, Lane: k.Lane, Records: k.Records, Provider: feed}, feed: feed, budget: &Budget{Max: left}}
	var turn time.Time
	longest := max(lease, roundsIfDenied*k.Interval)
	err = k.DB.QueryRow(ctx, takeTurnSQL, k.Lane, lease.Seconds(), longest.Seconds()).Scan(&r.now, &turn, &r.progress)
	if errors.Is(err, pgx.ErrNoRows) {
		return Outcome{}, nil
	} else if err != nil {
		return Outcome{}, machine.Wrap("take the turn to compare invoices", err)
	}
	if mode := k.Records.Mode(); r.Mode != mode {
		from := r.now.Add(-lookBack)
		r.progress = progress{Mode: mode, From: from, Position: Position{Since: from}}
	}
	working, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	err = cmp.Or(r.run(working), ctx.Err())

	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	spent := k.Reads.Spend(last, r.budget.Used)
	if ctx.Err() != nil { // the next relay begins again at once
		_, _ = k.DB.Exec(last, `UPDATE weir.reconcilers SET invoices_next_at = now() WHERE exporter = $1 AND invoices_next_at = $2`, k.Lane, turn)
		return Outcome{}, err
	}
	out := Outcome{Ran: true, Carried: r.carried, Problem: cmp.Or(words(cmp.Or(err, r.unread)), r.Unswept)}
	var saved *string
	if err == nil {
		saved, err = r.progress.text()
	}
	next := r.now.Add(k.Interval)
	if (errors.Is(r.unread, ErrPermission) || errors.Is(r.unread, reconcile.ErrDenied)) && !r.ReadAt.Equal(r.now) {
		next = r.now.Add(roundsIfDenied * k.Interval)
	}
	if r.unchecked || errors.Is(r.unread, errMore) { // neither wastes a request
		next = r.now.Add(min(k.Interval, time.Minute))
	}
	_, ended := k.DB.Exec(last, endTurnSQL, k.Lane, turn, next, saved, out.Problem)
	r.config.tell(ctx, out.Problem)
	return out, cmp.Or(err, spent, machine.Wrap("end the turn to compare invoices", ended))
}

func (p *progress) text() (*string, error) {
	text, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	return new(string(text)), nil
}

func words(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, ErrBudget):
		return "reconcile.read_allowance leaves too few requests"
	case isAbsent(err):
		return "not compared: " + err.Error()
	}
	return err.Error()
}
