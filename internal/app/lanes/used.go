package lanes

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// usedWithin is how far back usage is added up for a problem's amount.
const usedWithin = 35 * 24 * time.Hour

// usageReader returns periods.Learner.Usage.
func usageReader(db machine.DB, all shards.Set, lane string, records reconcile.Records,
) func(context.Context, string, map[string]time.Time, time.Time) (periods.Used, error) {
	parts := ledger.Ledger{{DB: db, Lane: lane, Records: records}}
	if len(all) > 1 {
		parts = nil
		for _, d := range all {
			parts = append(parts, ledger.Part{DB: d.Pool, Label: d.Label, Lane: lane, Records: records})
		}
	}
	return func(ctx context.Context, event string, since map[string]time.Time, now time.Time) (used periods.Used, _ error) {
		meters, err := records.MetersByEvent(ctx)
		if err != nil {
			return used, err
		}
		sent := totals{}
		waiting := totals{}
		q := queryOfCustomers(since, now)
		_, err = parts.Read(ctx, q, func(e *ledger.Entry) {
			from, concerned := since[e.Customer]
			switch {
			case !concerned || e.Meter != event || e.At.Before(ledger.Later(from, q.Since)) || e.Abandoned || e.Cancel != nil:
			case e.Arrived():
				sent.add(e)
			default:
				waiting.add(e)
			}
		})
		used.Formula = string(meters[event].Formula)
		used.Sent = sent.sum(meters[event].Formula)
		used.Waiting = waiting.sum(meters[event].Formula)
		return used, err
	}
}

// queryOfCustomers lets the database add up each customer's accepted items from its time on.
func queryOfCustomers(since map[string]time.Time, now time.Time) ledger.Query {
	oldest := now.Add(-usedWithin)
	soon := now.Add(time.Hour)
	runs := &ledger.Runs{Spans: map[string][]ledger.Span{}, Suffices: func(*ledger.Entry) bool { return true }}
	earliest := now
	for customer, from := range since {
		from = ledger.Later(from, oldest)
		earliest = ledger.Earlier(earliest, from)
		runs.Spans[customer] = []ledger.Span{{Start: from, End: soon, AcceptedBy: soon}}
	}
	return ledger.Query{
		Items: ledger.OfCustomers(slices.Collect(maps.Keys(since))), Since: earliest, Runs: runs,
		Remembers: payload.Remembered, Keep: reconcile.Defaults().Keep,
	}
}

// totals are by customer.
type totals map[string]ledger.Total

func (all totals) add(e *ledger.Entry) {
	t := all[e.Customer]
	t.Add(ledger.Event{Value: e.Value, At: e.At, Rank: e.Rank()})
	t.Plus(e.Rest())
	all[e.Customer] = t
}

func (all totals) sum(f ledger.Formula) (sum decimal.Decimal) {
	for _, t := range all {
		sum = sum.Add(t.Numbers(f)[0]) // there is one, since no event is cancelled
	}
	return sum
}
