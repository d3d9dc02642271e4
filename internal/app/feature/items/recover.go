package items

import (
	"cmp"
	"slices"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// recoverCommand returns weir recover, which settles uncertain items.
func recoverCommand() *kit.Command {
	var as string
	s := &selection{act: admin.Recover}
	c := &kit.Command{
		Use:   "recover [ID|IDENTIFIER…] [--as accepted|pending|rejected|confirmed]",
		Short: "Uncertain items: find out or decide whether they have arrived",
		Long: `Resolve uncertain items: those that the destination may or may not have received.

For messages, check at the destination what has arrived, and use --as. To send a message again,
use --as pending, and add --may-arrive-twice when you confirm.

Without --as, recover asks a billing provider for its sum of the hour of each item. If
the sum includes all uncertain items of that hour, they are accepted. If it includes none, they
are sent again. If it includes some, they stay uncertain. Items that Stripe has reported as failed
are rejected. While other items of the hour are in flight, the sum proves nothing. At Metronome,
recover first searches for the items' events, 100 in a request.

One request covers 100 hours of a customer on a meter, so even thousands of items, as after a
restored backup, take few requests. --max-requests limits them.

The preview ends with a token. --yes --token does exactly what the preview showed, and skips
items that have changed since. If it is interrupted, run it again to continue.

With --as, you say what you have found out yourself:

  --as accepted   the destination has the item
  --as rejected   the destination refused it
  --as pending    the destination doesn't have it: send it again

The preview then says whether a billing provider's records agree with you.

--as confirmed is for the accepted items that a failover has left in doubt (weir list --in-doubt).
It says that the destination has their content, or that you have corrected it there.

Stripe ignores a repeated item for 24 hours after the first attempt. After that, --as pending
bills the item twice if Stripe did receive it. So sending an item again needs --may-bill-twice
from 23 hours after its first attempt. Metronome ignores it for 34 days.

--as pending doesn't extend the item's horizon, the time within which weir may resend it. If the
item isn't sent by then, it becomes uncertain again. If less than 10 minutes of the horizon are
left, you need --may-bill-twice, which restarts the horizon.`,
		Example: `  weir recover
  weir recover --lane stripe --error restored
  weir recover --yes --token 7F3K-9QXM --reason "restored on Monday"
  weir recover 4711 --as accepted`,
		Check: func(a *kit.App) error {
			switch {
			case as == "":
				return cmp.Or(kit.AtLeast1("--max-requests", s.requests), s.checkAnswer(a))
			case !slices.Contains([]string{"accepted", "pending", "rejected", "confirmed"}, as):
				return action.Inputf("--as %q: must be accepted, pending or rejected, or confirmed for items in doubt", as)
			case a.Action.Yes && a.Action.Given == "" && !slices.ContainsFunc(a.Args, action.IsToken):
				return a.Action.Check() // asks for the token
			case a.Action.Given != "" || a.Action.Yes:
				return action.Inputf("--token already says what to do: remove --as")
			case as == "confirmed":
				s.act = admin.ConfirmInDoubt
			default:
				s.act = admin.RecoverAs(machine.State(as))
			}
			return s.checkAnswer(a)
		},
		Run: s.run,
	}
	c.IntVar(&s.requests, "max-requests", 1000, "maximum number of requests to the provider for each lane")
	c.StringVar(&as, "as", "", "`state` to resolve the items as: accepted, pending, rejected or confirmed")
	s.flags(c)
	s.guardFlags(c)
	return c
}
