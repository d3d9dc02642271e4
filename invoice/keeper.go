package invoice

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/turn"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// Keeper keeps a lane's stored results up to date. The keepers of a database take turns. All fields but Databases,
// Reconciler and those from CarryForward on are required.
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
	// Reconciler confirms the items that the lines prove. It has the same databases. Nil: none are confirmed.
	Reconciler *reconcile.Reconciler
	// Interval is the time between two rounds, by the database's clock.
	Interval time.Duration
	// CarryForward has the meters, by event name, whose late usage is carried forward without a person.
	CarryForward []string
	// WriteOffUpTo is as in Config.
	WriteOffUpTo map[string]decimal.Decimal
	// Unprorated and Uninvoiced say what the standing policy does with usage that a change without proration, or a
	// cancellation without an invoice, has left unbilled: "waive", "carry" or "ask". "": it writes off within its limit.
	Unprorated, Uninvoiced string

	worksFor time.Duration // before it pauses; 0 for half the lease
}

const (
	// lease limits a round, which pauses after half of it. Another relay takes over after that.
	lease = 10 * time.Minute
	// roundsPerSweep is how many intervals lie between two sweeps, which look at all customers.
	roundsPerSweep = 24
	// roundsIfDenied is how many intervals pass before a key that may not read invoices is tried again.
	roundsIfDenied = 6
)

// outcomeSQL is written at the end of a turn.
const outcomeSQL = `,
       invoices_problem = nullif($4, ''),
       invoices_at = CASE WHEN $4 = '' THEN now() ELSE invoices_at END`

// Outcome is what a round has done.
type Outcome struct {
	Ran     bool
	Carried []Decision
	Problem string // why it couldn't read all that it needed from the provider, or ""
	// Failure is why the provider hasn't listed the new invoices. It is nil if only permissions or requests are lacking.
	Failure error
	// WrittenOff is what the standing policy has written off.
	WrittenOff []Decision
	// Free is what it has recorded as free.
	Free []Decision
}

// round is one turn of a Keeper. It stores results before its progress, so a crash only repeats a portion.
type round struct {
	*Keeper
	progress
	saving saving

	config Config
	feed   Feed
	budget *Budget
	said   func() (payers, error)
	now    time.Time // the database's
	unread error     // the first thing that the provider didn't tell

	carried, writtenOff, free []Decision

	recount    bool  // lines may have been deleted since they were counted
	unchecked  bool  // a database was missing from the start
	followed   bool  // it has asked for events
	unfollowed error // why it hasn't got them all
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

// spend deducts the requests that the round has made since it last did.
func (r *round) spend(ctx context.Context) error {
	requests := r.budget.Used - r.saving.spent
	r.saving.spent = r.budget.Used
	return r.Reads.Spend(ctx, requests)
}

// RunIfDue runs a round, unless it isn't due or another keeper has the turn. What the provider refuses is no error, but
// the outcome's Problem.
func (k *Keeper) RunIfDue(ctx context.Context) (Outcome, error) {
	r := &round{Keeper: k, budget: &Budget{}}
	task := turn.Task{DB: k.DB, Column: turn.Invoices, Key: k.Lane, Lease: lease, Longest: roundsIfDenied * k.Interval}
	if len(k.WriteOffUpTo) > 0 {
		_, _ = k.DB.Exec(ctx, hurrySQL, k.Lane, lease, k.Records.Mode()) // taking the turn says if the database fails
	}
	taken, err := task.Take(ctx, &r.progress)
	if err != nil || !taken.Mine {
		return Outcome{}, machine.Wrap("compare invoices", err)
	}
	if r.budget.Max, err = k.Reads.Left(ctx); err != nil {
		return Outcome{}, cmp.Or(err, taken.End(ctx, 0, ""))
	}
	r.now = taken.Now
	r.feed = k.Feed()
	r.config = Config{DB: k.DB, Databases: k.Databases, Lane: k.Lane, Records: k.Records, Provider: r.feed}
	r.config.WriteOffUpTo = k.WriteOffUpTo
	if mode := k.Records.Mode(); r.Mode != mode {
		from := r.now.Add(-lookBack)
		r.progress = progress{Mode: mode, From: from, Position: Position{Since: from}}
	}
	if r.SettledAt.IsZero() && r.Stage == starting {
		r.Upgraded = r.ReadAt
	}
	working, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	r.said = r.config.payersOnce(working)
	halfway := time.Now().Add(cmp.Or(k.worksFor, lease/2))
	r.saving = saving{turn: taken, deadline: halfway, saved: time.Now()}
	err = cmp.Or(r.run(working), ctx.Err())
	var more bool
	var unconfirmed error
	if err == nil && k.Reconciler != nil {
		more, unconfirmed = r.config.confirm(working, k.Reconciler, halfway)
	}
	if pgerr.Missing(unconfirmed) { // the role need not allow reconciling, and the reconciler says so
		unconfirmed = nil
	}

	spent := r.spend(ctx)
	if ctx.Err() != nil { // the next relay continues at once
		return Outcome{}, cmp.Or(err, taken.End(ctx, 0, ""))
	}
	out := Outcome{Ran: true, Carried: r.carried, WrittenOff: r.writtenOff, Free: r.free}
	if errors.Is(err, errPaused) {
		return out, cmp.Or(spent, machine.Wrap("end the turn to compare invoices", taken.End(ctx, 0, "")))
	}
	out.Problem = cmp.Or(words(cmp.Or(err, r.unread)), r.Unswept)
	rest := k.Interval
	switch {
	case r.ReadAt.Equal(r.now):
	case errors.Is(r.unread, ErrPermission) || errors.Is(r.unread, reconcile.ErrDenied):
		rest = task.Longest
	case !errors.Is(r.unread, ErrBudget) && !errors.Is(r.unread, errMore):
		out.Failure = r.unread
	}
	if more || r.unchecked || errors.Is(r.unread, errMore) {
		rest = min(k.Interval, time.Minute)
	}
	rest = ledger.Earlier(append(slices.DeleteFunc(r.appointments, r.now.After), r.now.Add(rest))...).Sub(r.now)
	ended := taken.End(ctx, rest, outcomeSQL, out.Problem)
	r.config.tell(ctx, out.Problem)
	unconfirmed = machine.Wrap("confirm invoiced items", unconfirmed)
	return out, cmp.Or(err, spent, unconfirmed, machine.Wrap("end the turn to compare invoices", ended))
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

// hurrySQL makes a round due if the expired items aren't those that the last one has left, unless one is under way.
const hurrySQL = `
UPDATE weir.reconcilers
   SET invoices_next_at = now()
 WHERE exporter = $1 AND invoices_next_at > now() + $2::interval AND invoices_problem IS NULL
   AND (SELECT sum(d.id) FROM weir.deliveries d JOIN weir.outbox o USING (id)
         WHERE d.exporter = $1 AND o.mode = $3 AND ` + ledger.ExpiredSQL + `)
       <> coalesce(invoices_progress #>> '{expired,0}', '0')::numeric`
