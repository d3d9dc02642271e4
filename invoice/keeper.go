package invoice

import (
	"cmp"
	"context"
	"errors"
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
	r.budget.Max, err = k.Reads.Left(ctx)
	if err != nil {
		_ = taken.End(ctx, 0, "") // if this fails too, the turn expires
		return Outcome{}, err
	}
	working, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	r.prepare(working, taken)

	err = r.run(working)
	if err == nil {
		err = ctx.Err()
	}
	var confirmErr error
	if err == nil {
		confirmErr = r.confirmItems(working)
	}

	// WHATEVER HAS FAILED, THE REQUESTS ARE DEDUCTED AND THE TURN ENDS. The first error is returned.
	spendErr := r.spend(ctx)
	if ctx.Err() != nil { // the next relay continues at once
		endErr := taken.End(ctx, 0, "")
		return Outcome{}, cmp.Or(err, endErr)
	}
	out := Outcome{Ran: true, Carried: r.carried, WrittenOff: r.writtenOff, Free: r.free}
	if errors.Is(err, errPaused) {
		endErr := machine.Wrap("end the turn to compare invoices", taken.End(ctx, 0, ""))
		return out, cmp.Or(spendErr, endErr)
	}
	out.Problem = cmp.Or(words(err), words(r.problem), r.SweepProblem)
	out.Failure = r.failure()
	endErr := machine.Wrap("end the turn to compare invoices", taken.End(ctx, r.untilNext(), outcomeSQL, out.Problem))
	r.config.tell(ctx, out.Problem)
	return out, cmp.Or(err, spendErr, confirmErr, endErr)
}

// prepare readies a round that has taken the turn, and has the progress of the one before it.
func (r *round) prepare(ctx context.Context, taken turn.Turn) {
	r.now = taken.Now
	r.feed = r.Feed()
	r.config = Config{
		DB: r.DB, Databases: r.Databases, Lane: r.Lane, Records: r.Records, Provider: r.feed, WriteOffUpTo: r.WriteOffUpTo,
	}
	if mode := r.Records.Mode(); r.Mode != mode {
		from := r.now.Add(-lookBack)
		r.progress = progress{Mode: mode, From: from, Position: Position{Since: from}}
	}
	if r.SettledAt.IsZero() && r.Stage == starting {
		r.Upgraded = r.ReadAt
	}
	r.whoPays = r.config.payersOnce(ctx)
	r.saving = saving{turn: taken, deadline: time.Now().Add(cmp.Or(r.worksFor, lease/2)), saved: time.Now()}
}

// confirmItems confirms the items that the lines prove, for the rest of the round's time.
func (r *round) confirmItems(ctx context.Context) (err error) {
	if r.Reconciler == nil {
		return nil
	}
	r.moreToConfirm, err = r.config.confirm(ctx, r.Reconciler, r.saving.deadline)
	if pgerr.Missing(err) { // the role need not allow reconciling, and the reconciler says so
		return nil
	}
	return machine.Wrap("confirm invoiced items", err)
}

// denied reports whether the round has failed to list the new invoices for lack of a permission.
func (r *round) denied() bool {
	return !r.hasAllInvoices() && (errors.Is(r.problem, ErrPermission) || errors.Is(r.problem, reconcile.ErrDenied))
}

// failure returns Outcome.Failure.
func (r *round) failure() error {
	if r.hasAllInvoices() || r.denied() || errors.Is(r.problem, ErrBudget) || errors.Is(r.problem, errMore) {
		return nil
	}
	return r.problem
}

// untilNext returns how long after this round the next one is due.
func (r *round) untilNext() time.Duration {
	pause := r.Interval
	if r.denied() {
		pause = roundsIfDenied * r.Interval
	}
	if r.failure() != nil { // soon after an outage, but ever less often, so that a lasting failure spares the requests
		overdue := r.now.Sub(r.ReadAt) - r.Interval
		pause = min(r.Interval, max(3*time.Minute, overdue/10))
	}
	if r.moreToConfirm || r.databaseMissing || errors.Is(r.problem, errMore) {
		pause = min(r.Interval, time.Minute)
	}
	for _, at := range r.appointments {
		if !at.Before(r.now) {
			pause = min(pause, at.Sub(r.now))
		}
	}
	return pause
}

// words returns an error as Outcome.Problem has it.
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
