package reporters

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// Around a cutover (weir.cutovers), each hour of a customer's meter has one reporter. In another job's hours, the provider's
// sum should equal weir's windows. In weir's hours it must not exceed weir's items, which can be told before the hour is over.
//
// ORDER: the provider is asked before the items are read, so whatever weir has sent is among them.

// Reporters is the result of CompareReporters.
type Reporters struct {
	Series   []SeriesSums `json:"series"`
	Requests int          `json:"requests"`
	Skipped  int          `json:"not_looked_at"` // series for which no requests were left
}

// SeriesSums compares the hours of a customer on a meter.
type SeriesSums struct {
	Customer string `json:"customer"`
	Meter    string `json:"meter"`         // event name
	Why      string `json:"why,omitempty"` // it isn't compared
	// Shadowed counts another job's hours in which either side has usage. Weir and Provider are their totals, or latest levels.
	Shadowed int             `json:"shadow_hours"`
	Weir     decimal.Decimal `json:"weir"`
	Provider decimal.Decimal `json:"provider"`
	Differ   []HourSums      `json:"differ"`
	// Watched counts weir's hours after a cutover. In Doubled, the provider has usage that weir can't have sent.
	Watched int        `json:"watched_hours"`
	Doubled []HourSums `json:"doubled"`

	formula ledger.Formula
}

// ByPeriod is SeriesSums.Why for a maximum or unique keys. It holds for all of the meter's customers in shadow mode.
const ByPeriod = "its meter is billed by the period, so only invoices can be compared"

// HourSums are both numbers of an hour.
type HourSums struct {
	Hour     time.Time       `json:"hour"`
	Weir     decimal.Decimal `json:"weir"`
	Provider decimal.Decimal `json:"provider"`
}

// CompareReporters compares the series of meters that have cutovers, the busiest first, and writes nothing. Without
// q.From, it covers the last MaxHours hours, as far as weir was counting then.
func CompareReporters(ctx context.Context, l *lane.Lane, q compare.Scope, maxRequests int) (*Reporters, error) {
	ctx, cancel := l.Bound(ctx)
	defer cancel()
	all, err := l.Reach(ctx)
	if err != nil {
		return nil, err
	}
	list, err := readSeries(ctx, all.Shards)
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(h *cutoverSeries) bool {
		return q.Meter != "" && h.Meter != q.Meter || q.Customer != "" && h.Customer != q.Customer
	})
	report := &Reporters{Series: []SeriesSums{}}
	for i, h := range list {
		s, made, err := compareSeries(ctx, all, h, q, maxRequests-report.Requests)
		if report.Requests += made; errors.Is(err, errNoRequests) {
			report.Skipped = len(list) - i
			break
		} else if err != nil {
			return nil, err
		}
		report.Series = append(report.Series, s)
	}
	return report, nil
}

var errNoRequests = errors.New("the allowed number of requests to the provider is used up")

// compareSeries compares one series, unless that needs more requests than the budget.
func compareSeries(ctx context.Context, r *lane.Run, h *cutoverSeries, q compare.Scope,
	budget int) (s SeriesSums, made int, err error) {
	s = SeriesSums{Customer: h.Customer, Meter: h.Meter, Differ: []HourSums{}, Doubled: []HourSums{}}
	to := lane.HourOf(r.Shards[0].Now) + 3600
	if !q.To.IsZero() {
		to = min(to, lane.HourOf(q.To))
	}
	from := to - lane.MaxHours*3600
	if !q.From.IsZero() {
		from = lane.HourOf(q.From)
	}
	if budget < 1 || (to-from-1)/(lane.MaxHours*3600) >= int64(budget) {
		return s, 0, errNoRequests
	}
	meterOf, err := r.MetersPatiently(ctx)
	if err != nil {
		return s, 0, err
	}
	meter, _ := meterOf(h.Meter)
	if s.formula = meter.Formula; s.formula == "" {
		s.Why = "the provider has no such meter, or its sums can't be compared"
		return s, 0, nil
	}
	hours, err := owners(ctx, r.Shards, h, from, to, !q.From.IsZero())
	if err != nil {
		return s, 0, err
	}
	if len(hours) == 0 {
		if s.Why = "no full hour of shadow mode is over yet"; h.periodic {
			s.Why = ByPeriod
		}
		return s, 0, nil
	}
	found, names := map[int64]decimal.Decimal{}, []string{h.Customer}
	from = hours[0].at
	to = hours[len(hours)-1].at + 3600
	for begin := from; begin < to; begin += lane.MaxHours * 3600 {
		part := lane.Request{Series: h.Series, From: begin, To: min(begin+lane.MaxHours*3600, to)}
		a := r.ReadPatiently(ctx, lane.Response{Request: part, Meter: meter})
		if made += a.Requests; errors.Is(a.Err, lane.ErrUnknown) {
			s.Why = a.Err.Error()
			return s, made, nil
		} else if a.Err != nil {
			return s, made, fmt.Errorf("read the usage of %s on meter %s: %w", h.Customer, h.Meter, a.Err)
		}
		maps.Copy(found, a.Sums)
		names = ledger.Names(names, a.Aliases)
	}
	if whole := h.under(names); len(whole.feeds) > len(h.feeds) { // the sums include the customer's other names
		if hours, err = owners(ctx, r.Shards, whole, from, to, !q.From.IsZero()); err != nil {
			return s, made, err
		}
	}
	s.compareShadow(hours, found)
	return s, made, findDoubled(ctx, r.Shards, h, names, &s, hours, found)
}

// compareShadow compares the hours that another job bills. A level holds at the provider until the next one.
func (s *SeriesSums) compareShadow(hours []owned, found map[int64]decimal.Decimal) {
	var theirs decimal.Decimal
	for _, o := range hours {
		sum, reported := found[o.at]
		if reported || s.formula != ledger.Last {
			theirs = sum
		}
		if !o.shadow || !o.used && sum.IsZero() {
			continue
		}
		if s.Shadowed++; s.formula == ledger.Last {
			s.Weir, s.Provider = o.total, theirs
		} else {
			s.Weir, s.Provider = s.Weir.Add(o.total), s.Provider.Add(theirs)
		}
		if !proof.Roughly(o.total, theirs) {
			s.Differ = append(s.Differ, HourSums{time.Unix(o.at, 0).UTC(), o.total, theirs})
		}
	}
}

// findDoubled adds the hours of weir in which the provider has more than if it had counted all items that add usage, and none
// that takes some back. For a level, it adds those whose level no item has.
func findDoubled(ctx context.Context, all lane.Shards, h *cutoverSeries, names []string, s *SeriesSums, hours []owned,
	found map[int64]decimal.Decimal) error {
	if !slices.ContainsFunc(hours, func(o owned) bool { return !o.shadow }) {
		return nil
	}
	most, levels := map[int64]decimal.Decimal{}, map[int64][]decimal.Decimal{}
	add := func(hour int64, t ledger.Total) {
		if s.formula != ledger.Last {
			most[hour] = most[hour].Add(t.Numbers(s.formula)[0])
		} else if t.Latest != nil {
			levels[hour] = append(levels[hour], t.Latest[0].Value)
		}
	}
	from := hours[0].at
	err := all.Each(func(d *lane.Shard) error {
		p := d.Part()
		return p.Snapshot(ctx, func(tx pgx.Tx) error { // it has each item once: confirmed, or not
			p.DB = tx
			for _, name := range names {
				confirmed, err := p.Confirmed(ctx, h.Mode, h.Meter, name, from, hours[len(hours)-1].at+3600)
				if err != nil {
					return err
				}
				for hour, t := range confirmed {
					add(hour, t)
				}
			}
			items := ledger.OfCustomers(names).Since(time.Unix(from, 0).Add(-lane.MostAhead)).Unconfirmed()
			return p.Each(ctx, items, func(e *ledger.Entry) {
				if e.Meter == h.Meter && slices.Contains(names, e.Customer) {
					added := decimal.Max(e.Value, decimal.Zero)
					add(lane.HourOf(e.At), ledger.Total{Events: 1, Sum: added, Latest: []ledger.Event{lane.EventOf(e)}})
				}
			})
		})
	})
	if err != nil {
		return err
	}
	past, err := all.Ledger().Removal(ctx, all[0].Config.Keep)
	for _, o := range hours {
		if o.shadow || past.Covers(time.Unix(o.at, 0), false) {
			continue
		}
		s.Watched++
		sums := HourSums{time.Unix(o.at, 0).UTC(), most[o.at], found[o.at]}
		if s.formula == ledger.Last {
			sums.Weir = proof.Nearest(append(levels[o.at], decimal.Zero), sums.Provider)
		}
		if !proof.Roughly(sums.Weir, sums.Provider) && (s.formula == ledger.Last || sums.Provider.GreaterThan(sums.Weir)) {
			s.Doubled = append(s.Doubled, sums)
		}
	}
	return err
}
