package invoice

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Keeper keeps a lane's stored results up to date. The keepers of a database take turns. All fields but Databases,
// Reconciler and those from CarryForward on are required.
type Keeper struct {
	DB scope.DB
	// Databases are as in scope.Config.
	Databases []scope.Database
	Lane      string
	Records   reconcile.Records
	// Feed returns a new reader of the account's invoices.
	Feed func() feeds.Feed
	// Reads is the lane's allowance of requests.
	Reads allowance.Lender
	// Reconciler confirms the items that the lines prove. It has the same databases. Nil: none are confirmed.
	Reconciler *reconcile.Reconciler
	// Interval is the time between two rounds, by the database's clock.
	Interval time.Duration
	// FreeTier says whose usage is free, although no invoice bills it. Without it, all such usage is a debt.
	FreeTier
	// CarryForward has the meters, by event name, whose late usage is carried forward without a person.
	CarryForward []string
	// WriteOffUpTo is as in scope.Config.
	WriteOffUpTo map[string]decimal.Decimal
	// Unprorated and Uninvoiced say what the standing policy does with usage that a change without proration, or a
	// cancellation without an invoice, has left unbilled: see settle.Choice. "": it asks, except about a
	// late remainder within its limit.
	Unprorated, Uninvoiced string
	// These are the same, without "carry", for usage that a classic change of price has dropped or that came late, if no
	// other line can take it, and for that of an invoice which is void or stays a draft.
	Dropped, Late, Void, Draft string
	// Deletions returns when the provider has deleted each customer, for the recent deletions.
	Deletions func(context.Context) (map[string]time.Time, error)

	worksFor  time.Duration // before it pauses; 0 for half the lease
	mostItems int           // stands for confirm.ItemsAtOnce and itemsInPortion, unless it is 0
}

const (
	// lease limits a round, which pauses after half of it. Another relay takes over after that.
	lease = 10 * time.Minute
	// roundsPerSweep is how many intervals lie between two sweeps, which look at all customers.
	roundsPerSweep = 24
	// roundsIfDenied is how many intervals lie between two rounds while the key may not read invoices.
	roundsIfDenied = 6
)

// Outcome is what a round has done.
type Outcome struct {
	Ran     bool
	Carried []store.Decision
	Problem string // why it couldn't read all that it needed from the provider, or ""
	// Failure is why the provider hasn't listed the new invoices. It is nil if only permissions or requests are lacking.
	Failure error
	// WrittenOff is what the standing policy has written off.
	WrittenOff []store.Decision
	// Free is what it has recorded as free.
	Free []store.Decision
}

// tooFewRequests is Outcome.Problem for feeds.ErrBudget. invoicesFix looks for it in stored problems.
const tooFewRequests = "reconcile.read_allowance leaves too few requests"

// words returns an error as Outcome.Problem has it.
func words(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, feeds.ErrBudget):
		return tooFewRequests
	case scope.IsAbsent(err):
		return "not compared: " + err.Error()
	}
	return err.Error()
}

// hurryAnywaySQL makes a round due, unless one is under way.
const hurryAnywaySQL = `
UPDATE weir.reconcilers
   SET invoices_next_at = now()
 WHERE exporter = $1 AND invoices_next_at > now() + $2::interval`

// hurrySQL makes a round due if the expired items aren't those that the last one has left, unless one is under way.
const hurrySQL = hurryAnywaySQL + ` AND invoices_problem IS NULL
   AND (SELECT sum(d.id) FROM weir.deliveries d JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
         WHERE d.exporter = $1 AND o.mode = $3 AND ` + ledger.ExpiredSQL + `)
       <> coalesce(invoices_progress #>> '{expired,0}', '0')::numeric`

// policy returns the settings of a meter.
func (k *Keeper) policy(meter string) settle.Policy {
	p := settle.Policy{Carry: slices.Contains(k.CarryForward, meter), Choices: map[settle.Cause]settle.Choice{
		settle.Unprorated: settle.Choice(k.Unprorated),
		settle.Uninvoiced: settle.Choice(k.Uninvoiced),
		settle.Dropped:    settle.Choice(k.Dropped),
		settle.Late:       settle.Choice(k.Late),
		settle.Voided:     settle.Choice(k.Void),
		settle.Drafted:    settle.Choice(k.Draft),
	}}
	p.Limit.Decimal, p.Limit.Valid = k.WriteOffUpTo[meter]
	return p
}

// FreeTier is what the seller has said about usage without a subscription or a price.
type FreeTier struct {
	Answers freeusage.Answers

	announced bool // see announceAnswers
}

const announceSQL = hurryAnywaySQL + `
   AND invoices_progress -> 'answered' IS DISTINCT FROM to_jsonb($3::text[])`

// announceAnswers makes a round due if the last one had other answers, unless one is under way. A keeper does that once,
// so whoever restarts the relays with an answer sees the problem end.
func (k *Keeper) announceAnswers(ctx context.Context) {
	if !k.announced {
		_, err := k.DB.Exec(ctx, announceSQL, k.Lane, lease, k.answers())
		k.announced = err == nil // taking the turn says if the database fails
	}
}

// answers never returns nil, which stands for a lane that hasn't been searched for questions.
func (k *Keeper) answers() []string { return append([]string{}, k.Answers...) }
