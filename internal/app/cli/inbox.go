package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// inboxCommand returns weir inbox, which shows and removes the records of handled messages.
func (a *app) inboxCommand() *cobra.Command {
	return group("inbox", "Show or prune the records of messages that consumers have handled", a.inboxStatusCommand(), a.inboxPruneCommand())
}

func (a *app) inboxStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Count the records of each consumer",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				all, err := db.Consumers(ctx)
				if err != nil {
					return err
				}
				return a.emit(all, func(w io.Writer) { printConsumers(w, all) })
			})
		},
	}
}

func printConsumers(w io.Writer, all []admin.Consumer) {
	if len(all) == 0 {
		fmt.Fprintln(w, "The inbox is empty.")
		return
	}
	var rows [][]string
	for _, c := range all {
		rows = append(rows, []string{c.Name, fmt.Sprint(c.Messages), c.Oldest.UTC().Format(time.RFC3339), c.Newest.UTC().Format(time.RFC3339), cmp.Or(c.Keep, "–")})
	}
	table(w, []string{"CONSUMER", "MESSAGES", "OLDEST", "NEWEST", "KEEP"}, rows)
}

func (a *app) inboxPruneCommand() *cobra.Command {
	var keep time.Duration
	var f fence
	c := &cobra.Command{
		Use:   "prune [CONSUMER…]",
		Short: "Remove old records of handled messages",
		Long: `Remove old records of the consumers that you name, or of those in inbox.consumers. Relays prune
the consumers in inbox.consumers by themselves, every hour.

If a message is repeated after its record is gone, the consumer applies it again. So keep records
for longer than a sender, a broker or a person who replays a topic may repeat a message.

The preview counts the records and prints a token. --yes --token removes these, and none that
have become old enough since.`,
		Example: `  weir inbox prune billing --keep 40d`,
		RunE: func(c *cobra.Command, consumers []string) error {
			if err := f.confirmed("inbox prune"); err != nil {
				return err
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				p, err := db.Prune(ctx, consumers, keep, f.token)
				if err != nil {
					return err
				}
				return a.emit(p, func(w io.Writer) { printPruning(w, p, a.again(p.Token, &f)) })
			})
		},
	}
	c.Flags().Func("keep", "`duration` for which records stay (default: as in inbox.consumers)", func(text string) (err error) {
		if keep, err = units.ParseDuration(text); err == nil && keep <= 0 {
			return errors.New("must be above zero")
		}
		return err
	})
	f.flags(c.Flags())
	return c
}

func printPruning(w io.Writer, p *admin.Pruning, again string) {
	verb := "Would remove"
	if p.Performed {
		verb = "Removed"
	}
	for _, c := range p.Consumers {
		fmt.Fprintf(w, "%s %s of %s from before %s.\n", verb, units.Plural(int(c.Messages), "handled message"), sanitize.Line(c.Consumer), c.Before.Format(time.RFC3339))
	}
	if !p.Performed {
		fmt.Fprintf(w, "\nNothing was changed. To do exactly this:\n  %s\n", again)
	}
}
