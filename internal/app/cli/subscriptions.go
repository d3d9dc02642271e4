package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/subscription"
)

func (a *app) subscriptionsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "subscriptions",
		Short: "Show which rows of subscribed tables became items, and which are held",
		Long: `Show how many rows of each subscription have become items, and which rows are held, with the
reason. It exits with 3 if a subscription or a row needs a person.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				all, err := db.Subscriptions(ctx)
				if err != nil {
					return err
				}
				if err := a.emit(all, func(w io.Writer) { printSubscriptions(w, all) }); err != nil {
					return err
				}
				troubled := slices.DeleteFunc(all, func(s subscription.Status) bool { return s.Held == 0 && s.Problem == "" })
				return findings(len(troubled))
			})
		},
	}
}

func printSubscriptions(w io.Writer, all []subscription.Status) {
	if len(all) == 0 {
		fmt.Fprintln(w, "There are no subscriptions. docs/subscriptions.md shows how to make one.")
		return
	}
	var rows [][]string
	for _, s := range all {
		rows = append(rows, []string{s.Name, fmt.Sprint(s.Items), fmt.Sprint(s.Skipped), fmt.Sprint(s.Waiting), fmt.Sprint(s.Held), units.Age(time.Since(s.CutAt)) + " ago"})
	}
	table(w, []string{"NAME", "ITEMS", "SKIPPED", "WAITING", "HELD", "LAST CUT"}, rows)
	for _, s := range all {
		if s.Problem != "" {
			fmt.Fprintf(w, "\n%s: %s\n", s.Name, sanitize.Line(s.Problem))
		}
		if s.Held > 0 {
			fmt.Fprintf(w, "\n%s holds %s. Correct the rows or the view; weir.staged_rows lists them all.\n", s.Name, units.Plural(int(s.Held), "row"))
		}
		for _, r := range s.Sample {
			fmt.Fprintf(w, "  %s: %s\n", sanitize.Line(r.Key), sanitize.Line(r.Error))
		}
	}
}
