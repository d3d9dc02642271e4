package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// correct repairs an hour that differs because of lost commits, or rejects what the stream has dropped. It returns whether
// the hour agrees now.
func (r *Repairer) correct(ctx context.Context, f *compare.Comparison) (agrees bool, err error) {
	if agrees, err = r.rejectDropped(ctx, f); agrees || err != nil {
		return agrees, err
	}
	if r.Config.Correct == nil {
		return false, nil
	}
	history, err := r.historyOf(ctx, f)
	if err != nil || !history.Settled() {
		return false, err
	}
	windows, why, err := r.planCorrection(ctx, f, history)
	if err != nil || why != "" {
		return false, err
	}
	if f.Formula == ledger.Last {
		err = r.resendLevel(ctx, f, windows)
	} else {
		err = r.repair(ctx, f, windows, byRelays)
	}
	switch {
	case errors.Is(err, compare.ErrChanged):
		return false, nil
	case errors.Is(err, errNoWindow):
		f.Why = r.lossAdvice(f, noWindowCan)
		return false, nil
	case err != nil:
		return false, fmt.Errorf("correct the usage of %s on meter %s: %w", f.Customer, f.Meter, err)
	}
	difference := f.Expected.Sub(f.Found)
	r.Config.Logger.Warn("reconcile: the provider had other values from before a failover; the difference is billed now",
		"customer", f.Customer, "meter", f.Meter, "hour", f.Hour, "difference", difference.String(), "items", f.Items)
	if f.Formula == ledger.Last {
		return false, nil
	}
	r.Metrics.Confirmed.Add(float64(f.Items))
	f.Status = proof.Agrees
	f.Why = fmt.Sprintf("corrected by %s after a failover", difference)
	f.Candidates = nil
	return true, nil
}

// byRelays gives the reason of a correction. ledger.CorrectedItemSQL parses it, so its words must stay.
func byRelays(item int64) machine.Operator {
	const reason = "the provider had item %d from a history of the database that is lost, and the difference is billed"
	return machine.Operator{Actor: "weir", Reason: fmt.Sprintf(reason, item)}
}

// planCorrection returns the windows that make up for the hour's difference, with their surpluses, or why none may.
func (r *Repairer) planCorrection(ctx context.Context, f *compare.Comparison, h hourHistory) ([]*window, proof.Obstacle, error) {
	hour, windowOf, err := r.readLostHour(ctx, f, h)
	if err != nil {
		return nil, "", err
	}
	plan := hour.Plan()
	var windows []*window
	for _, w := range plan.Windows {
		windows = append(windows, windowOf[w])
	}
	for i, surplus := range plan.Surpluses {
		windows[i].surplus = surplus
	}
	if plan.NeedsOnePrice {
		if alike, err := r.billedAlike(ctx, f, windows); err != nil || !alike {
			return nil, severalPrices, err
		}
	}
	return windows, plan.Obstacle, nil
}

// readLostHour returns all that the rules need to know of an hour, and the window that each of theirs stands for.
func (r *Repairer) readLostHour(ctx context.Context, f *compare.Comparison,
	h hourHistory) (proof.LostHour, map[*proof.Window]*window, error) {
	b := f.Bucket
	hour := proof.LostHour{
		Formula: f.Formula, Expected: f.Expected, Found: f.Found, History: h.History, Interval: r.Config.Interval,
		Uncertain: len(f.Doubts) > 0, SearchFailed: f.Unsearched,
		Shared: b.Shared || b.HasTwins() || f.Formula == ledger.Last && len(b.Shards) > 1,
	}
	inDoubt, err := readWindows(ctx, b, ledger.InDoubt.Among)
	if err != nil {
		return hour, nil, err
	}
	accepted, err := readWindows(ctx, b, ledger.Accepted)
	if err != nil {
		return hour, nil, err
	}
	showsLoss, err := r.databasesThatShow(ctx, f, h.loss)
	windowOf := map[*proof.Window]*window{}
	for _, w := range inDoubt {
		plain := r.plain(w)
		plain.Raw = plain.Raw || r.Config.Local == "" // then only Config.Correct knows what it can change
		hour.InDoubt = append(hour.InDoubt, plain)
		windowOf[plain] = w
	}
	for _, w := range accepted {
		plain := r.plain(w)
		plain.Interrupted = showsLoss[w.first().Database] && w.stoppedAt(h.loss, f.Hour)
		hour.Accepted = append(hour.Accepted, plain)
		windowOf[plain] = w
	}
	return hour, windowOf, err
}

// plain returns a window as plain values, with what the provider's search has found.
func (r *Repairer) plain(w *window) *proof.Window {
	plain := &proof.Window{Raw: madeByWindow(w.first()), Series: dimensionsOf(&w.first().Item)}
	for _, e := range w.items {
		event := r.recall(e)
		item := proof.Item{Value: e.Value, Accepted: e.Accepted, Repeated: e.Duplicate, Search: event.Verdict, Kept: event.Value}
		plain.Items = append(plain.Items, item)
	}
	return plain
}

// lossShowsSQL reports whether a lane has items in doubt, or relays have corrected one of its hours since $2.
const lossShowsSQL = hasDoubtsSQL + `
    OR EXISTS (SELECT FROM weir.acknowledgements WHERE exporter = $1 AND at > $2 AND actor = 'weir' AND item_id IS NOT NULL)`

// databasesThatShow returns those of an hour's databases in which other hours show that commits were lost.
func (r *Repairer) databasesThatShow(ctx context.Context, f *compare.Comparison, l loss) (map[string]bool, error) {
	if f.Hour.After(l.Ended) {
		return nil, nil
	}
	shows := map[string]bool{}
	return shows, f.Bucket.Shards.Each(func(d *lane.Shard) (err error) {
		shows[d.Label], err = fetch.Value[bool](ctx, d.DB, "look for signs of lost commits", lossShowsSQL, r.Config.Exporter, l.Ended)
		return err
	})
}

// stoppedAt reports whether a window of an hour was open at a loss, or was sending late usage in the minute before, and has
// sent nothing since. One that has shows by itself whether its identifiers were taken.
func (w *window) stoppedAt(l loss, hour time.Time) bool {
	lastSent := w.items[len(w.items)-1].InsertedAt
	activeUntil := ledger.Later(hour.Add(time.Hour), lastSent.Add(time.Minute))
	return !activeUntil.Before(l.Began) && lastSent.Before(l.Ended)
}

// resendLevel has the latest of the windows send its level again, which replaces the provider's.
func (r *Repairer) resendLevel(ctx context.Context, f *compare.Comparison, windows []*window) error {
	var ids []int64
	for _, w := range windows {
		ids = append(ids, w.first().ID)
	}
	return inTransactions(ctx, f.Bucket.Shards, func(_ *lane.Shard, tx pgx.Tx) error {
		corrected, err := r.Config.Correct(ctx, tx, ids, f.Found.Sub(f.Expected))
		if err == nil && !corrected {
			return errNoWindow
		}
		return err
	})
}
