package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"
	"github.com/weir-relay/weir/machine"
)

// Shortfall is an hour in which the provider has less than it has accepted, and whose difference a person may have billed.
type Shortfall struct {
	Repairer *Repairer
	Hour     *compare.Comparison
	windows  []*window // the first one sends the difference
}

// CompareShort returns the hours in which the provider had less at the latest comparison, and still has.
func (r *Repairer) CompareShort(ctx context.Context, all *lane.Run, selected compare.Scope,
	maxRequests int) (hours []compare.Comparison, complete bool, err error) {
	short := map[lane.Key]*compare.Bucket{}
	since := all.Over()
	selected.Mode = r.Config.Records.Mode()
	err = compare.EachDrift(ctx, all.Shards, selected, func(d compare.Drift) {
		if d.Short {
			compare.BucketAt(short, d.Key)
			since = ledger.Earlier(since, d.Hour)
		}
	})
	if err != nil || len(short) == 0 {
		return nil, true, err
	}
	buckets, err := compare.Collect(ctx, all.Shards, compare.Scope{Among: short}, ledger.Awaiting(since.Add(-lane.MostAhead)))
	if err != nil {
		return nil, false, err
	}
	requests := compare.Plan(short, nil)
	responses, made, err := r.Ask(ctx, requests, maxRequests)
	if err != nil {
		return nil, false, err
	}
	if hours, err = compare.Examine(ctx, all, buckets, responses, false); err != nil {
		return nil, false, err
	}
	hours = slices.DeleteFunc(hours, func(f compare.Comparison) bool {
		return short[f.Key] == nil || f.Status == compare.Agrees || !f.Found.LessThan(f.Expected)
	})
	_, err = r.WeighLosses(ctx, all, hours)
	return hours, made < maxRequests || len(responses) == len(requests), err
}

// instead returns the advice where no window can bill the shortfall.
func (s *Shortfall) instead() string {
	if s.Hour.InDoubt {
		return ": after a failover, " + byHand
	}
	return ": use --missing for the items that the provider says it has dropped, or carry the usage once its invoice is final"
}

// Plan finds the window that bills the shortfall, or returns what is in the way.
func (s *Shortfall) Plan(ctx context.Context) (obstacle string, err error) {
	f := s.Hour
	history, err := s.Repairer.historyOf(ctx, f)
	switch {
	case err != nil:
		return "", err
	case f.Status != compare.Differs:
		return f.Why, nil
	case f.Unsearched:
		return "the search for its items in doubt has failed: try again in a minute", nil
	case len(f.Doubts) > 0:
		return "it has uncertain items: run weir recover first", nil
	case f.Formula != ledger.Sum || s.Repairer.Config.Correct == nil:
		return "its meter doesn't add up values" + s.instead(), nil
	case f.Bucket.Shared || f.Bucket.HasTwins():
		return "its sum also covers another name of the customer, or an item of two databases" + s.instead(), nil
	case history.Acknowledged:
		return "an acknowledgement may be the difference: see weir reconcile list --resolved, and --undo it", nil
	case !history.Settled():
		return "the provider may still be counting: run weir reconcile --apply, and try again after " +
			units.Duration(s.Repairer.Config.Interval), nil
	}
	return s.chooseWindow(ctx)
}

func (s *Shortfall) chooseWindow(ctx context.Context) (obstacle string, err error) {
	f := s.Hour
	all, err := readWindows(ctx, f.Bucket, ledger.Accepted)
	if err != nil {
		return "", err
	}
	s.windows = senders(all)
	isEnqueued := func(w *window) bool {
		return w.first().SubjectKind != ledger.Window && w.first().SubjectKind != ledger.Carry
	}
	if len(s.windows) == 0 || slices.ContainsFunc(all, isEnqueued) {
		return "it has items that don't come from raw usage" + s.instead(), nil
	}
	if alike, err := s.Repairer.billedAlike(ctx, f, all); err != nil || !alike {
		return "its items may have different prices, by their dimensions or billing periods" + s.instead(), err
	}
	s.windows[0].surplus = f.Found.Sub(f.Expected)
	err = f.Bucket.Shards.Each(func(d *lane.Shard) error { return tryCorrecting(ctx, d, s.windows) })
	if errors.Is(err, errNoWindow) {
		return "its meter is of the kind max or unique, or its window is gone" + s.instead(), nil
	}
	return "", err
}

// tryCorrecting returns the error that correctWindows would, and changes nothing.
func tryCorrecting(ctx context.Context, d *lane.Shard, windows []*window) error {
	tx, err := d.DB.Begin(ctx)
	if err != nil {
		return err
	}
	failure := correctWindows(ctx, d, tx, windows)
	return errors.Join(failure, tx.Rollback(context.WithoutCancel(ctx)))
}

// Bill sends the difference, and confirms the hour's items. Call it only if Plan has found nothing in the way.
func (s *Shortfall) Bill(ctx context.Context, by machine.Operator) error {
	return s.Repairer.repair(ctx, s.Hour, s.windows, func(int64) machine.Operator { return by })
}
