package compare

import (
	"context"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// A line also has what other lanes have sent to the same account, as the lane itself has under an earlier name. Only
// their items that the line can have are counted. What they have missed is theirs to settle, so nothing is carried twice.

// sameAccount reads the items of such a lane, which may have named the account where this one doesn't.
type sameAccount struct{ ledger.Records }

func (r sameAccount) Usage(it *machine.Item) (ledger.Usage, bool) {
	if u, readable := r.Records.Usage(it); readable {
		return u, true
	}
	unnamed := *it
	unnamed.Account = ""
	return r.Records.Usage(&unnamed)
}

// addOtherLanes adds those items to the tallies.
func (c *comparison) addOtherLanes(ctx context.Context) error {
	if len(c.sheet.Tallies) == 0 {
		return nil
	}
	lanes, err := home.LanesOfAccount(ctx, c.DB, c.Lane, c.Records.Mode())
	if err != nil {
		return err
	}
	for _, lane := range lanes {
		if err := c.readLane(ctx, lane); err != nil {
			return err
		}
	}
	c.sheet.CloseOtherLanes()
	return nil
}

// readLane gives the sheet another lane's items.
func (c *comparison) readLane(ctx context.Context, lane string) error {
	var customers []string
	since := c.sheet.Tallies[0].Start
	for _, t := range c.sheet.Tallies {
		customers = append(customers, t.Names()...)
		since = ledger.Earlier(since, t.Start)
	}
	parts := c.Ledger()
	for i := range parts {
		parts[i].Lane = lane
		parts[i].Records = sameAccount{c.Records}
	}
	q := c.Query(since, ledger.OfCustomers(ledger.Names(customers)).StampedSince(since), c.sheet.Runs())
	forgotten, err := parts.Read(ctx, q, c.sheet.AddOfOtherLane)
	c.forgotten = ledger.Later(c.forgotten, forgotten)
	return err
}
