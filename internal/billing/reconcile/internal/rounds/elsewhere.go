package rounds

import (
	"context"
	"errors"

	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Items that were accepted in another mode or account than the lane's, as before it went live, are in none of its
// records, and no setting is at fault. They stay listed, since the lane may get its former key back. After Config.Keep
// no sum could confirm them any more, so they are confirmed like the items that no invoice line counts, and retention
// can remove them.

// elsewhere is the mode of their entries, which have no meter. Such an entry's oldest is when it was written.
const elsewhere = "elsewhere"

// accountRecords are records that hold only one of the accounts that items may name.
type accountRecords interface {
	HasAccount(named string) bool
}

// wentElsewhere reports whether the lane can't read an item since it is for another mode or account.
func wentElsewhere(r lane.Records, e *ledger.Entry) bool {
	if e.Kind != ledger.Unreadable {
		return false
	}
	if e.Mode != r.Mode() {
		return true
	}
	accounts, tells := r.(accountRecords)
	return tells && !accounts.HasAccount(e.Account)
}

func otherMode(r lane.Records) string {
	if r.Mode() == "live" {
		return "test"
	}
	return "live"
}

// confirmElsewhere confirms those of the items that went elsewhere. One that the database refuses to change stays accepted.
func confirmElsewhere(ctx context.Context, d *lane.Shard, items []int64) error {
	var claims []machine.Ref
	err := d.Part().Each(ctx, ledger.Accepted(items), func(e *ledger.Entry) {
		if wentElsewhere(d.Config.Records, e) {
			claims = append(claims, e.Ref())
		}
	})
	if err != nil || len(claims) == 0 {
		return err
	}
	confirm := func(tx machine.DB, some []machine.Ref) ([]int64, error) {
		return machine.NewStore(tx, machine.DefaultPolicy()).ConfirmEach(ctx, some)
	}
	_, err = stuckrows.Each(ctx, d.DB, claims, func(r machine.Ref) int64 { return r.ID }, confirm)
	if errors.As(err, new(stuckrows.RowErrors)) {
		return nil
	}
	return err
}
