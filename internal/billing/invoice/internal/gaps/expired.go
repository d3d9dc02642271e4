package gaps

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// TakeExpired abandons those of an account's expired items in a database that the policy can settle.
func (c *Surveyor) TakeExpired(ctx context.Context, in ledger.Part, of verdict.Account, items []*ledger.Entry) error {
	if err := c.Ask(ctx, of.Customer); err != nil {
		return err
	}
	known, err := c.read(ctx, []string{of.Customer}, time.Time{})
	if err != nil {
		return err
	}
	forgotten, err := c.EachEntry(ctx, c.Now, ledger.OfCustomers(nil), func(*ledger.Entry) {})
	if err != nil {
		return err
	}
	history := known.survey(of)
	deliveries := machine.NewStore(in.DB, machine.DefaultPolicy())
	for _, it := range items {
		by := machine.Operator{Actor: store.PolicyActor, Reason: verdict.ExpiredLater}
		switch place := history.Place(settle.Usage{At: it.At, Accepted: c.Now}); {
		case place.Cause == settle.Pause, place.Cause == settle.Trial:
		case place.Cause == settle.Current:
			if history.Level { // no carry can stand in for it
				continue
			}
			by.Reason = verdict.ExpiredInTime
		case place.Cause != settle.Billed && it.At.Before(c.From), !place.Period.After(forgotten):
			continue // no comparison would find it
		case c.Predates(place.Closes), c.Now.Sub(place.Closes) >= store.Recent:
			continue
		}
		if err := deliveries.Abandon(ctx, it.ID, machine.Quarantined, by); err != nil {
			return err
		}
	}
	return nil
}
