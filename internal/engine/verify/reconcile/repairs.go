package reconcile

import (
	"context"
	"fmt"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/repair"
	"github.com/weir-relay/weir/machine"
)

// Shortfall is an hour in which the provider has less than it has accepted.
type Shortfall struct {
	Lane string `json:"lane"`
	Key
	Expected decimal.Decimal `json:"expected"`
	Found    decimal.Decimal `json:"found"`
	// Obstacle says why the difference can't be billed, and what to do instead. It is "" if Bill can.
	Obstacle string `json:"obstacle,omitempty"`
	// Fingerprint differs if anything of the hour has changed.
	Fingerprint string `json:"-"`

	billing repair.Shortfall
}

// Shortfalls compares the recorded drifts that q selects again, and returns those in which the provider has less.
// complete is false if q.MaxRequests didn't suffice. It changes nothing.
func (r *Reconciler) Shortfalls(ctx context.Context, q Query) (all []Shortfall, complete bool, err error) {
	ctx, cancel := r.lane.Bound(ctx)
	defer cancel()
	p, err := r.lane.Reach(ctx)
	if err != nil {
		return nil, false, err
	}
	hours, complete, err := r.repairs.CompareShort(ctx, p, q.scope(), q.MaxRequests)
	if err != nil {
		return nil, false, err
	}
	for i := range hours {
		f := pack(&hours[i])
		s := Shortfall{Lane: r.config.Exporter, Key: f.Key, Expected: f.Expected, Found: f.Found,
			Fingerprint: f.Fingerprint("shortfall"), billing: repair.Shortfall{Repairer: r.repairs, Hour: &hours[i]}}
		if s.Obstacle, err = s.billing.Plan(ctx); err != nil {
			return nil, false, fmt.Errorf("%s: %w", lane.Describe(f.Key), err)
		}
		all = append(all, s)
	}
	return all, complete, nil
}

// Bill has a window of the hour send what the provider lacks, and confirms the hour's items.
func (s *Shortfall) Bill(ctx context.Context, by machine.Operator) error {
	if err := by.Validate(); err != nil {
		return err
	}
	if s.Obstacle != "" {
		return fmt.Errorf("%s: %s", lane.Describe(s.Key), s.Obstacle)
	}
	return fetch.Wrap(lane.Describe(s.Key), s.billing.Bill(ctx, by))
}
