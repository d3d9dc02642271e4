package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// otherMeters are Records in which several meters may count an event. One that was added later lacks the earlier events.
type otherMeters interface {
	// OtherMeters returns the meters that could stand in for the one of MetersByEvent.
	OtherMeters(event string) []lane.Meter
}

// mostOtherMeters limits the requests for an hour that really differs.
const mostOtherMeters = 3

// tryOtherMeters reads the other meters of a response's event while some of its buckets differ. Such a bucket gets
// the sum that is weir's, or else the fullest. If only one meter counts an event, it tries those that have had its name.
func tryOtherMeters(ctx context.Context, r *lane.Run, a lane.Response, covered map[lane.Key]*Bucket) error {
	records, several := r.Config.Records.(otherMeters)
	if !several {
		return tryNamesakes(ctx, r, a, covered)
	}
	if a.Err != nil {
		return nil
	}
	others := records.OtherMeters(a.Series.Meter)
	keys := lane.KeysIn(covered, a.Request)
	for _, m := range others[:min(len(others), mostOtherMeters)] {
		keys = slices.DeleteFunc(keys, func(k lane.Key) bool { return covered[k].is(covered[k].found) })
		if len(keys) == 0 {
			break
		}
		other := r.ReadPatiently(ctx, lane.Response{Request: a.Request, Meter: m})
		r.UncountedRequests += other.Requests
		if errors.Is(other.Err, lane.ErrUnknown) {
			continue
		} else if other.Err != nil {
			return fmt.Errorf("read the usage of %s on meter %s: %w", a.Customer, m.ID, other.Err)
		}
		for _, k := range keys {
			b := covered[k]
			if sum := other.Sums[k.Hour.Unix()]; b.is(sum) && !sum.IsZero() || sum.Abs().GreaterThan(b.found.Abs()) {
				b.found = sum
			}
		}
	}
	return nil
}

// is reports whether a sum is that of the bucket's accepted items.
func (b *Bucket) is(sum decimal.Decimal) bool {
	return proof.Shows(b.Expected(), b.formula, b.hour(b.formula, sum).Sharpened())
}
