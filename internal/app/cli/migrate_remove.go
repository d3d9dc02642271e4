package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/removal"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

func (a *app) migrateRemoveCommand() *cobra.Command {
	var f fence
	var loseUnsent bool
	c := &cobra.Command{
		Use:   "remove",
		Short: "Remove weir and all its data from the database",
		Long: `Remove weir and all its data from the database: the schema, the slot, the publication, the columns
and triggers on attached and subscribed tables, and the roles named weir_… that nothing else uses.
It also removes what DROP SCHEMA has left behind.

Stop the producers, let a relay send what is left, and stop the relays. The command refuses while
usage is unsent, a relay streams, or an object of yours depends on weir. Run it as the owner of the
schema and of the attached tables, which it locks for a moment.

The preview lists everything and prints a token. --yes --token removes exactly that.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.confirmed("migrate remove"); err != nil {
				return err
			}
			blocked := sync.OnceFunc(func() {
				fmt.Fprintln(a.stderr, "A table is in use; letting others pass, and trying again.")
			})
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				u, err := db.Uninstall(ctx, f.token, loseUnsent, blocked)
				if err != nil {
					return err
				}
				if err := a.emit(u, func(w io.Writer) { a.printRemoval(w, u, &f) }); err != nil {
					return err
				}
				switch {
				case len(u.Obstacles) > 0:
					return errors.New("weir can't be removed yet, and nothing was changed")
				case u.Refused:
					return errors.New("usage is unsent, so nothing was changed: send it, or add --lose-unsent")
				case len(u.Failed) > 0:
					return errors.New("something is left: have an administrator run the statements above")
				}
				return nil
			})
		},
	}
	f.flags(c.Flags())
	c.Flags().BoolVar(&loseUnsent, "lose-unsent", false, "remove weir although usage is unsent, which is then never billed")
	return c
}

func (a *app) printRemoval(w io.Writer, u *removal.Plan, f *fence) {
	switch {
	case len(u.Drops) == 0 && !u.Refused:
		fmt.Fprintln(w, "There is nothing of weir's to remove.")
	case u.Removed:
		fmt.Fprintln(w, "Dropped:")
	case len(u.Drops) > 0:
		fmt.Fprintf(w, "Would drop, with all data, in %v:\n", a.loaded.Database.URL)
	}
	for _, t := range u.Drops {
		fmt.Fprintf(w, "  %s %s\n", t.Kind, sanitize.Line(t.Name))
	}
	for _, t := range u.Keeps {
		fmt.Fprintf(w, "The %s %s stays: %s.\n", t.Kind, sanitize.Line(t.Name), t.Why)
	}
	for _, t := range u.Failed {
		fmt.Fprintf(w, "The %s %s is left: %s\n  → %s\n", t.Kind, sanitize.Line(t.Name), sanitize.Line(t.Why), sanitize.Line(t.Statement))
	}
	for _, name := range u.Callers {
		fmt.Fprintf(w, "Your function %s names the schema weir, and may fail without it.\n", sanitize.Line(name))
	}
	for _, o := range u.Unsent {
		fmt.Fprintf(w, "UNSENT: %s\n  → %s\n", sanitize.Line(o.What), sanitize.Line(o.Fix))
	}
	for _, o := range u.Obstacles {
		fmt.Fprintf(w, "IN THE WAY: %s\n  → %s\n", sanitize.Line(o.What), sanitize.Line(o.Fix))
	}
	if len(u.Drops) > 0 && !u.Refused && !u.Removed {
		fmt.Fprintf(w, "Nothing was changed. To do exactly this:\n  %s\n", a.again(u.Token, f))
	}
}
