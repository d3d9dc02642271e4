package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// gcCommand returns weir gc, which removes items that finished long ago.
func (a *app) gcCommand() *cobra.Command {
	var keep string
	var force, list bool
	var r machine.Retention
	var f fence
	c := &cobra.Command{
		Use:   "gc",
		Short: "Remove items that finished long ago",
		Long: `Remove items that were confirmed or abandoned longer ago than --keep. If you don't reconcile, no
item is ever confirmed: add --include-accepted to remove accepted items too. All other items stay.

While an item exists, enqueueing it again changes nothing. After its removal, weir keeps only its
identity. If it is enqueued again, it is quarantined with the reason "removed". Stripe
accepts events that are up to 35 days old, so --keep must be at least 36 days.

gc also removes the records of Stripe's error reports from weir.inbox, after at least 36 days:
Stripe may repeat a report for 30 days. For your own consumers, see weir inbox prune.

The preview counts the items and prints a token. --yes --token removes exactly these, and none
that have finished since. In a script: weir gc --yes --token "$(weir gc --json | jq -r .token)".

--list prints the items themselves, oldest first, as weir list does, and removes nothing.`,
		Example: `  weir gc --keep 40d
  weir gc --list
  weir gc --keep 90d --include-accepted`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if r.Keep, err = units.ParseDuration(keep); err != nil {
				return usagef("--keep: %v", err)
			}
			if r.Keep < 0 {
				return usagef("--keep %s: must not be negative", keep)
			}
			if r.Keep < config.LeastKeep && !force {
				return usagef("--keep %s: Stripe accepts events that are up to 35 days old, so an item that a producer enqueues again would need a person: "+
					"use 36d or more, or add --force if no producer does that", keep)
			}
			if list && f.yes {
				return usagef("--list removes nothing: use either --list or --yes")
			}
			if err := f.confirmed("gc"); err != nil {
				return err
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				if list {
					return a.listRemovable(ctx, db, r)
				}
				found, err := db.Remove(ctx, r, f.token)
				if err != nil {
					return err
				}
				return a.emit(found, func(w io.Writer) { printRemoval(w, found, keep, a.again(found.Token, &f)) })
			})
		},
	}
	flags := c.Flags()
	flags.StringVar(&keep, "keep", "40d", "how long to keep finished items")
	flags.BoolVar(&r.Accepted, "include-accepted", false, "also remove accepted items, for lanes that you don't reconcile")
	flags.BoolVar(&list, "list", false, "list the items that would be removed")
	flags.BoolVar(&force, "force", false, "allow --keep below 36 days")
	f.flags(flags)
	return c
}

func (a *app) listRemovable(ctx context.Context, db *admin.Database, rules ...machine.Retention) error {
	listed := 0
	show := func(page []*machine.Record) error {
		listed += len(page)
		if !a.json {
			a.printItems(page)
			return nil
		}
		for _, item := range page {
			if err := a.line(item); err != nil {
				return err
			}
		}
		return nil
	}
	for _, r := range rules {
		if err := db.Removable(ctx, r, show); err != nil {
			return err
		}
	}
	if !a.json {
		fmt.Fprintf(a.stderr, "Would remove %s. Nothing was changed.\n", units.Plural(listed, "item"))
	}
	return nil
}

func printRemoval(w io.Writer, r *admin.Removal, keep, again string) {
	if r.Performed {
		fmt.Fprintf(w, "Removed %s.\n", units.Plural(int(r.Items), "item"))
		if r.Messages > 0 {
			fmt.Fprintf(w, "Removed %s from weir.inbox.\n", units.Plural(int(r.Messages), "handled message"))
		}
		return
	}
	for _, h := range r.Consumers {
		fmt.Fprintf(w, "Would remove %s of %s from weir.inbox.\n", units.Plural(int(h.Messages), "handled message"), sanitize.Line(h.Consumer))
	}
	switch {
	case r.Items > 0:
		var rows [][]string
		for _, d := range r.Detail {
			rows = append(rows, []string{d.Exporter, d.State, fmt.Sprint(d.Items)})
		}
		table(w, []string{"EXPORTER", "STATE", "ITEMS"}, rows)
		fmt.Fprintf(w, "\nWould remove %s that finished more than %s ago. Nothing was changed. To do exactly this:\n  %s\n", units.Plural(int(r.Items), "item"), keep, again)
	case r.Messages > 0:
		fmt.Fprintf(w, "Would remove no items. Nothing was changed. To do exactly this:\n  %s\n", again)
	default:
		fmt.Fprintf(w, "No item finished more than %s ago.\n", keep)
	}
}
