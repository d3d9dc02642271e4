package provider

import (
	"context"
	"math"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Namesake is one of several meters that have had the same event name. Each has counted the events that arrived while
// it was active, whatever their timestamps are.
type Namesake struct {
	ID      string
	Formula ledger.Formula // "" if it doesn't count every event
	Until   time.Time      // when it was deactivated; zero for the one that has the name now
}

// Namesakes has the meters of each event name that several have had, oldest first. The last one has the name now.
type Namesakes map[string][]Namesake

// AnyAge makes NamesakesOf use the latest list of meters, without a request.
const AnyAge = time.Duration(math.MaxInt64)

// NamesakesOf returns the namesakes in a provider's records, or none if its meters can't be replaced. If the meters were
// last listed more than maxAge ago, it lists them again, and reports that request. The result must not be changed.
func NamesakesOf(ctx context.Context, records any, maxAge time.Duration) (_ Namesakes, listed bool, _ error) {
	r, knows := records.(interface {
		Namesakes(context.Context, time.Duration) (Namesakes, bool, error)
	})
	if !knows {
		return nil, false, nil
	}
	return r.Namesakes(ctx, maxAge)
}

// KnownNamesakes is NamesakesOf for the latest list of meters.
func KnownNamesakes(ctx context.Context, records any) Namesakes {
	known, _, _ := NamesakesOf(ctx, records, AnyAge) // without a request, it can't fail
	return known
}
