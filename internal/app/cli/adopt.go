package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// adoptCommand returns weir adopt, which lets relays send from a copy of a database.
func (a *app) adoptCommand() *cobra.Command {
	var by machine.Operator
	var lane string
	c := &cobra.Command{
		Use:   "adopt [HISTORY | --lane LANE [TOKEN]]",
		Short: "Let weir send from a copy of the database, or to a new destination",
		Long: `Show whether this database is the original or a copy: restored, cloned, loaded from a dump, or
configured with another home. Relays send nothing from a copy, because the original may still
be in use and both would bill. If the original is gone, or this copy replaces it, adopt the
copy: run the command that weir adopt prints. HISTORY is the id of this copy.

The original may have sent items that the copy shows as unsent, or that the copy lacks and you
enqueue again. weir resends recent items, since Stripe ignores a repeated identifier for 24
hours. It sends older items only if Stripe's sums lack them. Otherwise they become uncertain,
and you settle them with weir recover.

With --lane, show where a lane has sent live items so far, and where this configuration would
send them. If the two differ, the relay sends nothing in that lane. To move the lane, run
weir adopt --lane with the new configuration, and confirm with the token that it prints.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			history := ""
			if len(args) > 0 {
				history = args[0]
				if err := operator(&by); err != nil {
					return err
				}
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				if lane != "" {
					m, err := db.MoveLane(ctx, lane, history, by)
					if err != nil {
						return err
					}
					return a.emit(m, func(w io.Writer) { printLaneMove(w, m, by.Actor) })
				}
				h, err := db.Home(ctx, history, by)
				if err != nil {
					return err
				}
				return a.emit(h, func(w io.Writer) { printHome(w, h, by.Actor) })
			})
		},
	}
	c.Flags().StringVar(&lane, "lane", "", "`name` of a lane to move to the destination in this configuration")
	c.Flags().StringVar(&by.Actor, "actor", "", "your `name` for the audit log (default: the operating system's user)")
	c.Flags().StringVar(&by.Reason, "reason", "", "`reason` for the audit log; required with HISTORY or TOKEN")
	return c
}

func printHome(w io.Writer, h *admin.Home, actor string) {
	if h.Adopted {
		fmt.Fprintf(w, "%s adopted this database. Relays start to send from it within seconds.\n"+
			"Items that the original may have sent too long ago may become uncertain: settle them with weir recover.\n", actor)
		return
	}
	fmt.Fprintf(w, "This database %s.\n\nhistory here   %s\nhistory known  %s\n", h.Kind, h.History, h.Known)
	if !h.SeenAt.IsZero() {
		fmt.Fprintf(w, "relay seen     %s\n", h.SeenAt.UTC().Format(time.RFC3339))
	}
	if h.Sends {
		fmt.Fprintln(w, "\nRelays send from here; there is nothing to adopt.")
		return
	}
	fmt.Fprintf(w, "\nRelays send nothing from here. If this copy is to take the place of the original:\n\n  weir adopt %s --reason …\n", h.History)
}

func printLaneMove(w io.Writer, m *admin.LaneMove, actor string) {
	if m.Moved {
		fmt.Fprintf(w, "%s moved lane %s to: %s\nRelays with the old destination stop sending within half a minute, and then the new ones start.\n", actor, m.Lane, sanitize.Line(m.To))
		return
	}
	for _, from := range m.From {
		fmt.Fprintf(w, "live items went to   %s\n", sanitize.Line(from))
	}
	fmt.Fprintf(w, "this configuration   %s\n\n", sanitize.Line(m.To))
	if m.Token == "" {
		fmt.Fprintf(w, "Relays with this configuration may send in lane %s; there is nothing to adopt.\n", m.Lane)
		return
	}
	fmt.Fprintf(w, "Relays with this configuration send no live items in lane %s. If you move the lane, all its open items go\n"+
		"to the new destination, which doesn't know what the old one has received. A lane of type null drops them.\n"+
		"Relays with the old destination go on for up to half a minute: stop them first if that matters.\n\n"+
		"  weir adopt --lane %[1]s %s --reason …\n", m.Lane, m.Token)
}
