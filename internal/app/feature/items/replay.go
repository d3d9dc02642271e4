package items

import (
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
)

func replayCommand() *kit.Command {
	return actionCommand(admin.Replay, &kit.Command{
		Short: "Accepted messages: send them again, such as those of the last hour",
		Long: `Send delivered messages again, for a receiver that has lost or mishandled them. replay enqueues
a copy of each, in the old order. A copy has the same payload and order_key, but a new identifier,
so the receiver doesn't take it for a repeat. Its subject_ref is OLD_REF~OLD_ID~OPERATION.
weir show links the original and the copy.

--since and --until go by the time at which a message was enqueued. Messages that retention has
removed can't be replayed.

A lane that carries usage, or has bills: true, refuses a replay. Name the lane with --lane.
Without --lane, replay takes only the lanes that have forget_identities: true, as brokers do by
default. If you have just one lane of messages, it takes that lane, unless you have set
forget_identities: false for it.

The preview lists the messages and prints a token. --yes --token replays these. In an ordered
lane, weir then sends the newest message of an ordering key again, if an older one would otherwise
arrive last.`,
		Example: `  weir replay --lane events --since 1h
  weir replay --lane events --since 2026-03-01T14:00:00Z --until 2026-03-01T15:00:00Z
  weir replay --lane events --since 1d --tenant acme --subject-kind order.paid
  weir replay --yes --token 7F3K-9QXM --reason "the receiver was restored from a backup"`,
	})
}
