package invoice

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/confirm"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/gaps"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// run does a round's work. It first reads, until weir.invoice_lines has every debt. Only then does it decide and
// write, one account at a time: see settleAccount.
func (r *round) run(ctx context.Context) error {
	return scope.InOrder(ctx,
		r.check,
		r.takeOver,

		// Find the customers whose lines may have another result now.
		r.takeAnswers,
		r.start,
		r.touchNew,
		r.touchOlder,
		r.takeDeletions,

		// Compare new invoices, and those customers' lines. Then look for usage that has no line.
		r.prepareVisits,
		r.compareNews,
		r.compareDue,
		r.findDebts,
		r.watchCarries,

		// Decide and write.
		r.settleAccounts,

		r.finish,
		r.save,
	)
}

func (r *round) check(ctx context.Context) error {
	err := r.config.Check(ctx)
	r.databaseMissing = err != nil
	return err
}

func (r *round) takeOver(ctx context.Context) error { return store.TakeOver(ctx, &r.config) }

func (r *round) finish(ctx context.Context) error {
	r.Stage = progress.Starting
	return store.NoteCounts(ctx, r.DB, r.recount)
}

// start lists what each round and each sweep looks at, unless an interrupted round has.
func (r *round) start(ctx context.Context) error {
	r.noteDatabases()
	if r.Stage != progress.Starting {
		return nil
	}
	r.Stage = progress.Comparing
	if err := r.touchWaiting(ctx); err != nil {
		return err
	}
	if r.now.Sub(ledger.Later(r.SweptAt, r.SweepBegan)) < roundsPerSweep*r.Interval {
		return nil // no sweep is due
	}
	r.SweepBegan = r.now
	if _, visits := r.feed.(*feeds.Visitor); !visits { // it reads invoices again by itself
		invoices, err := fetch.Values[string](ctx, r.DB, "read invoice lines", carriedSQL, r.Lane, r.Mode, r.budget.Max/rereadShare)
		if err != nil {
			return err
		}
		r.Revised = ledger.Names(r.Revised, invoices)
	}
	return r.touchAll(ctx)
}

// findDebts finds what the comparison of new lines and items doesn't. It needs all new invoices.
func (r *round) findDebts(ctx context.Context) error {
	if !r.hasAllInvoices() {
		return nil
	}
	return scope.InOrder(ctx, r.takeExpired, r.compareDue, r.reread, r.searchAll, r.searchNew, r.searchWatched, r.dropGaps)
}

// outcomeSQL is written at the end of a turn.
const outcomeSQL = `,
       invoices_problem = nullif($4, ''),
       invoices_at = CASE WHEN $4 = '' THEN now() ELSE invoices_at END`

// RunIfDue runs a round, unless it isn't due or another keeper has the turn. What the provider refuses is no error, but
// the outcome's Problem.
func (k *Keeper) RunIfDue(ctx context.Context) (Outcome, error) {
	r := &round{Keeper: k, budget: &feeds.Budget{}}
	task := joblease.Task{DB: k.DB, Column: joblease.Invoices, Key: k.Lane, Lease: lease, Longest: roundsIfDenied * k.Interval}
	if len(k.WriteOffUpTo) > 0 {
		_, _ = k.DB.Exec(ctx, hurrySQL, k.Lane, lease, k.Records.Mode()) // taking the turn says if the database fails
	}
	k.announceAnswers(ctx)
	taken, err := task.Take(ctx, &r.Progress)
	if err != nil || !taken.Mine {
		return Outcome{}, fetch.Wrap("compare invoices", err)
	}
	r.budget.Max, err = k.Reads.Left(ctx)
	if err != nil {
		_ = taken.End(ctx, 0, "") // if this fails too, the turn expires
		return Outcome{}, err
	}
	working, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	r.prepare(working, taken)
	if r.awaitsPermission(working) {
		pause := min(repeatRefusedEvery, r.NextRound.Sub(r.now))
		return Outcome{}, fetch.Wrap("release the lease for comparing invoices", taken.End(ctx, pause, ""))
	}
	r.Refused = ""
	r.NextRound = time.Time{}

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
		endErr := fetch.Wrap("release the lease for comparing invoices", taken.End(ctx, 0, ""))
		return out, cmp.Or(spendErr, endErr)
	}
	out.Problem = cmp.Or(words(err), words(r.problem), r.SweepProblem)
	out.Failure = r.failure()
	pause := r.untilNext(cmp.Or(err, confirmErr))
	if err == nil {
		pause, err = r.saveRefusal(ctx, pause)
	}
	endErr := fetch.Wrap("release the lease for comparing invoices", taken.End(ctx, pause, outcomeSQL, out.Problem))
	r.tell(ctx, out.Problem)
	_, _ = audit.NoteRound(ctx, k.DB, "invoices/"+k.Lane, out.Problem != "") // endErr says if the database fails
	return out, cmp.Or(err, spendErr, confirmErr, endErr)
}

// prepare readies a round that has taken the turn, and has the progress of the one before it.
func (r *round) prepare(ctx context.Context, taken joblease.Lease) {
	r.now = taken.Now
	r.feed = r.Feed()
	r.config = scope.Config{
		DB: r.DB, Databases: r.Databases, Lane: r.Lane, Records: r.Records, Provider: r.feed, WriteOffUpTo: r.WriteOffUpTo,
	}
	if mode := r.Records.Mode(); r.Mode != mode {
		from := r.now.Add(-feeds.LookBack)
		r.Progress = progress.Progress{Mode: mode, From: from, Position: feeds.Position{Since: from}}
	}
	if r.SettledAt.IsZero() && r.Stage == progress.Starting {
		r.Upgraded = r.ReadAt
	}
	r.whoPays = gaps.PayersOnce(ctx, &r.config)
	r.saving = saving{turn: taken, deadline: time.Now().Add(cmp.Or(r.worksFor, lease/2)), saved: time.Now()}
}

// confirmItems confirms the items that the lines prove, for the rest of the round's time.
func (r *round) confirmItems(ctx context.Context) (err error) {
	if r.Reconciler == nil {
		return nil
	}
	r.moreToConfirm, err = confirm.Due(ctx, &r.config, r.Reconciler, r.saving.deadline, cmp.Or(r.mostItems, confirm.ItemsAtOnce))
	if pgerr.Missing(err) { // the role need not allow reconciling, and the reconciler says so
		return nil
	}
	return fetch.Wrap("confirm invoiced items", err)
}

// denied reports whether the round has failed to list the new invoices for lack of a permission.
func (r *round) denied() bool {
	return !r.hasAllInvoices() && (errors.Is(r.problem, feeds.ErrPermission) || errors.Is(r.problem, reconcile.ErrDenied))
}

// failure returns Outcome.Failure.
func (r *round) failure() error {
	if r.hasAllInvoices() || r.denied() || errors.Is(r.problem, feeds.ErrBudget) || errors.Is(r.problem, feeds.ErrMore) {
		return nil
	}
	return r.problem
}

// untilNext returns how long after this round the next one is due. err is the database's.
func (r *round) untilNext(err error) time.Duration {
	pause := r.Interval
	if r.denied() {
		pause = roundsIfDenied * r.Interval
	}
	needsWholeRound := pgerr.Missing(err) || r.denied() && r.refusedRequest() == "" // to notice a grant
	affordable := r.budget.Used == 0 || r.budget.Max > allowance.Least/2
	if needsWholeRound && affordable {
		pause = min(pause, repeatRefusedEvery)
	}
	if r.failure() != nil { // soon after an outage, but ever less often, so that a lasting failure spares the requests
		overdue := r.now.Sub(r.ReadAt) - r.Interval
		pause = min(r.Interval, max(3*time.Minute, overdue/10))
	}
	if r.moreToConfirm || r.databaseMissing || errors.Is(r.problem, feeds.ErrMore) {
		pause = min(r.Interval, time.Minute)
	}
	for _, at := range r.Appointments {
		if !at.Before(r.now) {
			pause = min(pause, at.Sub(r.now))
		}
	}
	return pause
}

// tellSQL leaves the turn due, in case the database becomes the first.
const tellSQL = `
INSERT INTO weir.reconcilers AS r (exporter, owner, passes, next_pass_at, reads, invoices_next_at, invoices_problem, invoices_at)
VALUES ($1, '', 0, clock_timestamp(), 0, now(), nullif($2, ''), CASE WHEN $2 = '' THEN now() END)
    ON CONFLICT (exporter) DO UPDATE
   SET (invoices_next_at, invoices_problem, invoices_at) = (now(), excluded.invoices_problem, coalesce(excluded.invoices_at, r.invoices_at))`

// tell notes in the other databases how a round has ended. One that misses it shows in time that nobody has compared its usage.
func (r *round) tell(ctx context.Context, problem string) {
	fanout.Each(ctx, r.config.Ledger()[1:], fanout.Limits{Within: scope.CheckWithin},
		func(ctx context.Context, _ int, d ledger.Part) error {
			_, err := d.DB.Exec(ctx, tellSQL, r.Lane, problem)
			return err
		})
}
