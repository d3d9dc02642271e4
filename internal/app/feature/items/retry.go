package items

import (
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
)

func retryCommand() *kit.Command {
	return actionCommand(admin.Retry, &kit.Command{
		Short: "Pending items: try them now, instead of at their next attempt",
		Long: `Try pending items now, after you have fixed what made them fail: one item, the items of an
order_key, or those of a lane. Relays also try the lane again at once, even if the destination
has sent a Retry-After. The items keep their order, and a lane that you have paused stays paused.

A filter selects the items that have failed. The items that wait behind them are then sent too.

Items in other states have other commands:

  rejected      weir replace
  quarantined   weir requeue
  uncertain     weir recover
  accepted      weir replay

The preview lists the items and prints a token. --yes --token retries these.`,
		Example: `  weir retry 4711
  weir retry --order-key order-17
  weir retry --lane events
  weir retry --yes --token 7F3K-9QXM --reason "the receiver is fixed"`,
	})
}
