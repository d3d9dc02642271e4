package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// Shortfall is an hour in which the provider has less than it has accepted, and whose difference a person may have billed.
type Shortfall struct {
	Lane string `json:"lane"`
	lane.Key
	Expected decimal.Decimal `json:"expected"`
	Found    decimal.Decimal `json:"found"`
	// Obstacle says why the difference can't be billed, and what to do instead. It is "" if Bill can.
	Obstacle string `json:"obstacle,omitempty"`
	// Fingerprint differs if anything of the hour has changed.
	Fingerprint string `json:"-"`

	repairer *Repairer
	hour     *compare.Comparison
	windows  []*window // the first one sends the difference
}

// Shortfalls returns the hours in which the provider had less at the latest comparison, and still has.
func (r *Repairer) Shortfalls(ctx context.Context, all *lane.Run, selected compare.Scope,
	maxRequests int) (found []Shortfall, complete bool, err error) {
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
	hours, err := compare.Examine(ctx, all, buckets, responses, false)
	if err != nil {
		return nil, false, err
	}
	hours = slices.DeleteFunc(hours, func(f compare.Comparison) bool {
		return short[f.Key] == nil || f.Status == proof.Agrees || !f.Found.LessThan(f.Expected)
	})
	if _, err := r.WeighLosses(ctx, all, hours); err != nil {
		return nil, false, err
	}
	for _, f := range hours {
		s := Shortfall{Lane: r.Config.Exporter, Key: f.Key, Expected: f.Expected, Found: f.Found,
			Fingerprint: f.Fingerprint("shortfall"), repairer: r, hour: &f}
		if s.Obstacle, err = s.plan(ctx); err != nil {
			return nil, false, fmt.Errorf("%s: %w", lane.Describe(f.Key), err)
		}
		found = append(found, s)
	}
	return found, made < maxRequests || len(responses) == len(requests), nil
}

// instead returns the advice where no window can bill the shortfall.
func (s *Shortfall) instead() string {
	if s.hour.InDoubt {
		return ": after a failover, " + byHand
	}
	return ": use --missing for the items that the provider says it has dropped, or carry the usage once its invoice is final"
}

// plan finds the window that bills the shortfall, or returns what is in the way.
func (s *Shortfall) plan(ctx context.Context) (obstacle string, err error) {
	f := s.hour
	history, err := s.repairer.historyOf(ctx, f)
	switch {
	case err != nil:
		return "", err
	case f.Status != proof.Differs:
		return f.Why, nil
	case f.Unsearched:
		return "a failover has left items of this hour in doubt, and the search for them at the provider has failed: try " +
			"again in a minute", nil
	case len(f.Doubts) > 0:
		return "the hour has uncertain items: run weir recover first", nil
	case f.Formula != ledger.Sum || s.repairer.Config.Correct == nil:
		return "the meter's formula isn't a sum" + s.instead(), nil
	case f.Bucket.Shared || f.Bucket.HasTwins():
		return "the provider's sum also covers an alias of the customer, or an item that two databases have" + s.instead(), nil
	case history.Acknowledged:
		return "a surplus that somebody acknowledged earlier may explain the difference: find it with weir reconcile list " +
			"--resolved, and take it back with --undo", nil
	case !history.Settled():
		return "the provider may still be counting: run weir reconcile --apply, and try again after " +
			units.Duration(s.repairer.Config.Interval), nil
	}
	return s.chooseWindow(ctx)
}

func (s *Shortfall) chooseWindow(ctx context.Context) (obstacle string, err error) {
	f := s.hour
	all, err := readWindows(ctx, f.Bucket, ledger.Accepted)
	if err != nil {
		return "", err
	}
	s.windows = senders(all)
	isEnqueued := func(w *window) bool {
		return w.first().SubjectKind != ledger.Window && w.first().SubjectKind != ledger.Carry
	}
	if len(s.windows) == 0 || slices.ContainsFunc(all, isEnqueued) {
		return "the hour has items that don't come from raw usage" + s.instead(), nil
	}
	if alike, err := s.repairer.billedAlike(ctx, f, all); err != nil || !alike {
		return "the hour's items may have different prices, because of their dimensions or billing periods" + s.instead(), err
	}
	s.windows[0].surplus = f.Found.Sub(f.Expected)
	err = f.Bucket.Shards.Each(func(d *lane.Shard) error { return tryCorrecting(ctx, d, s.windows) })
	if errors.Is(err, errNoWindow) {
		return "the meter's aggregate is max or unique, or weir no longer keeps the hour's window" + s.instead(), nil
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

// Bill has a window of the hour send what the provider lacks, and confirms the hour's items.
func (s *Shortfall) Bill(ctx context.Context, by machine.Operator) error {
	if err := by.Validate(); err != nil {
		return err
	}
	if s.Obstacle != "" {
		return fmt.Errorf("%s: %s", lane.Describe(s.Key), s.Obstacle)
	}
	return fetch.Wrap(lane.Describe(s.Key), s.repairer.repair(ctx, s.hour, s.windows, func(int64) machine.Operator { return by }))
}
