package lane

import (
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// MeterSums are the sums by hour of one of the meters that have had an event name.
type MeterSums struct {
	provider.Namesake
	Sums map[int64]decimal.Decimal
}

// NamesakesFor returns the meters that may have usage of a request, if its event name has had several.
func NamesakesFor(all provider.Namesakes, q Request) (meters []MeterSums) {
	for _, m := range all[q.Meter] {
		if m.Until.IsZero() || m.Until.Add(stampedAhead).Unix() >= q.From {
			meters = append(meters, MeterSums{Namesake: m})
		}
	}
	return meters
}

// stampedAhead is how long after its arrival an event can be dated, with a margin.
const stampedAhead = 10 * time.Minute

// readNamesakes completes a response with the sums of several meters.
func (l *Lane) readNamesakes(ctx context.Context, a Response, meters []MeterSums) Response {
	current := meters[len(meters)-1]
	if a.Meter.ID != current.ID { // the meters were listed again meanwhile
		a.Meter = Meter{ID: current.ID, Formula: current.Formula}
	}
	a.Details = Details{Sums: map[int64]decimal.Decimal{}, namesakes: meters}
	for i, m := range meters {
		one := l.readMeter(ctx, Response{Request: a.Request, Meter: Meter{ID: m.ID, Formula: m.Formula}})
		a.Requests += one.Requests
		a.Err = one.Err
		if a.Err != nil {
			return a
		}
		meters[i].Sums = one.Sums
		for hour, sum := range one.Sums {
			switch {
			case m.Formula != current.Formula, sum.IsZero():
			case m.Formula == ledger.Last:
				a.Sums[hour] = sum
			default:
				a.Sums[hour] = a.Sums[hour].Add(sum)
			}
		}
	}
	return a
}

// RequestsFor returns how many requests responses have taken, if each meter's sums take one.
func RequestsFor(responses []Response) (n int) {
	for _, a := range responses {
		n += max(len(a.namesakes), 1)
	}
	return n
}

// CountedOtherwise returns the earlier meters that have usage in an hour, and another formula than the current one.
// Sums lacks that usage.
func (a *Response) CountedOtherwise(hour int64) []MeterSums {
	return slices.DeleteFunc(slices.Clone(a.namesakes), func(m MeterSums) bool {
		return m.Formula == a.namesakes[len(a.namesakes)-1].Formula || m.Sums[hour].IsZero()
	})
}

// NamesakesRead returns the meters whose sums the response has, if several have had its event name.
func (a *Response) NamesakesRead() []MeterSums { return a.namesakes }
