package repair

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// These obstacles show only when a plan meets the database.
const (
	severalPrices proof.Obstacle = "its items may have different prices"
	noWindowCan   proof.Obstacle = "it isn't raw usage, its meter is of the kind max or unique, or its window is gone"
)

// adviseAfterLoss says who corrects an hour that differs: relays, or a person. Of an hour without items in doubt, it
// speaks only if relays will.
func (r *Repairer) adviseAfterLoss(ctx context.Context, f *compare.Comparison) error {
	why, err := r.forecast(ctx, f)
	if err == nil && (why == "" || f.InDoubt) {
		f.Why = r.lossAdvice(f, why)
	}
	return err
}

// forecast returns what will keep correct from correcting an hour, or "".
func (r *Repairer) forecast(ctx context.Context, f *compare.Comparison) (proof.Obstacle, error) {
	if r.Config.Correct == nil {
		return proof.NotRawUsage, nil
	}
	history, err := r.historyOf(ctx, f)
	if err != nil {
		return "", err
	}
	_, why, err := r.planCorrection(ctx, f, history)
	if why == "" && history.tried {
		why = noWindowCan
	}
	return why, err
}

// byHand is the advice where no command can bill the difference. The provider keeps the lost events, so an item that
// is sent again under another identifier may bill their usage twice.
const byHand = "correct only the difference at the provider, and send no item again: see docs/operate/failover.md"

// noWindowAdvice is the advice for noWindowCan. Don't reword any part of it: historyOf compares it with weir.drifts.why,
// which an earlier release may have written.
const noWindowAdvice = "the provider may keep other events from before a failover. Relays don't correct the hour, since " +
	string(noWindowCan) + ". If it still differs after a day, " + byHand

// lossAdvice returns what to do about an hour that differs after lost commits.
func (r *Repairer) lossAdvice(f *compare.Comparison, why proof.Obstacle) string {
	const cause = "the provider may have events that were sent before a failover, and that this database has lost. "
	switch {
	case why == "":
		return cause + fmt.Sprintf("Relays correct the hour once two comparisons, %s apart, have found the same sums. "+
			"To compare now, run weir reconcile --apply. Don't correct the hour yourself", units.Duration(r.Config.Interval))
	case why == noWindowCan:
		return noWindowAdvice
	case why == proof.HasUncertain:
		return cause + "Resolve the hour's uncertain items first, with weir recover"
	case why == proof.SearchFailed:
		return cause + "The search for those events has failed, and the next comparison tries again"
	}
	advice := cause + fmt.Sprintf("Relays don't correct the hour, since %s. If it still differs after a day, ", why)
	if f.Side() == "weir" && f.Formula == ledger.Sum && why != proof.NotRawUsage {
		return advice + "run weir reconcile --bill-shortfalls"
	}
	return advice + byHand
}
