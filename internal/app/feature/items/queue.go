package items

import (
	"context"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// queueCommand returns weir queue, which counts the items that wait for a person.
func queueCommand() *kit.Command {
	return &kit.Command{
		Use:   "queue",
		Short: "Count the items that need you by reason, and say what to do",
		Long: `Count the items that wait for a person, by reason. For each reason, say how to fix it, and
print the command that previews the next step. weir list --attention lists the items.`,
		Example: `  weir queue`,
		Run: func(ctx context.Context, a *kit.App) error {
			q, err := admin.Queue(ctx, a.DB)
			if err != nil {
				return err
			}
			now, err := machine.Now(ctx, a.DB)
			if err != nil {
				return err
			}
			printQueue(a.Result(q), q, now)
			return nil
		},
	}
}

func printQueue(w kit.Text, q *admin.Waiting, now time.Time) {
	if q.Items == 0 {
		w.Say("No item needs you.")
		return
	}
	w.Say("Waiting for a person: %s.", units.Plural(q.Items, "item"))
	for _, g := range q.Groups {
		code := g.Code
		w.Say("\n%s: %d %s in %s, the oldest enqueued %s ago\n  %s. %s.\n  weir %s --state %s --reason-code %s",
			code, g.Items, g.State, strings.Join(g.Lanes, ", "), units.Age(now.Sub(g.Oldest)), g.Words, g.Mend, g.Act, g.State, sanitize.Argument(code))
	}
}
