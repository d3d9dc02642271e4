package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// queueCommand returns weir queue, which counts the items that wait for a person.
func (a *app) queueCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "queue",
		Short: "Count the items that need you by reason, and say what to do",
		Long: `Count the items that wait for a person, by reason. For each reason, say how to fix it, and
print the command that previews the next step. weir list --attention lists the items.`,
		Example: `  weir queue`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				q, err := admin.Queue(ctx, db)
				if err != nil {
					return err
				}
				now, err := machine.Now(ctx, db)
				if err != nil {
					return err
				}
				return a.emit(q, func(w io.Writer) { printQueue(w, q, now) })
			})
		},
	}
}

func printQueue(w io.Writer, q *admin.Waiting, now time.Time) {
	if q.Items == 0 {
		fmt.Fprintln(w, "No item needs you.")
		return
	}
	fmt.Fprintf(w, "Waiting for a person: %s.\n", units.Plural(int(q.Items), "item"))
	for _, g := range q.Groups {
		code := sanitize.Line(g.Code)
		fmt.Fprintf(w, "\n%s: %d %s in %s, the oldest enqueued %s ago\n  %s. %s.\n  weir %s --state %s --reason-code %s\n",
			code, g.Items, g.State, strings.Join(g.Lanes, ", "), units.Age(now.Sub(g.Oldest)), g.Words, g.Mend, g.Act, g.State, sanitize.Argument(code))
	}
}
