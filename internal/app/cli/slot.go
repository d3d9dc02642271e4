package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
)

// slotCommand returns weir slot, which shows, creates and drops the replication slot.
func (a *app) slotCommand() *cobra.Command {
	return group("slot", "Show, create or drop the replication slot", a.slotStatusCommand(), a.slotCreateCommand(), a.slotDropCommand())
}

func (a *app) slotStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the slot, and how much WAL the server keeps for it",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				s, err := db.Slot(ctx)
				if err != nil {
					return err
				}
				return a.emit(s, func(w io.Writer) { printSlot(w, s) })
			})
		},
	}
}

func (a *app) slotCreateCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "create",
		Short: "Create the slot before the relay's first start",
		Long: `Create the slot, and count the existing items. The relay does this by itself when it starts. But
the server creates a slot only after all running transactions have ended: doing it beforehand
saves the relay that wait.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				at, err := db.CreateSlot(ctx)
				if err != nil {
					return err
				}
				name := a.loaded.Replication.Slot
				return a.emit(map[string]any{"slot": name, "lsn": at.String()}, func(w io.Writer) {
					fmt.Fprintf(w, "Created slot %s at %v. From now on, the server keeps its WAL until a relay has read it.\n", name, at)
				})
			})
		},
	}
}

func (a *app) slotDropCommand() *cobra.Command {
	var f fence
	c := &cobra.Command{
		Use:   "drop",
		Short: "Drop the slot, so that the server keeps no WAL for it",
		Long: `Drop the slot when you stop using weir: for a slot that nobody reads, the server keeps WAL until
its disk is full. No item is lost, because the tables have them all. A relay that starts later
creates a new slot.

The preview shows the slot and prints a token. --yes --token drops it if nothing has read it since.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.confirmed("slot drop"); err != nil {
				return err
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				d, err := db.DropSlot(ctx, f.token)
				if err != nil {
					return err
				}
				return a.emit(d, func(w io.Writer) {
					switch {
					case !d.Slot.Exists:
						fmt.Fprintf(w, "slot %s: doesn't exist\n", d.Slot.Name)
					case d.Dropped:
						fmt.Fprintf(w, "Dropped slot %s. It kept %s of WAL.\n", d.Slot.Name, units.Bytes(d.Slot.RetainedBytes))
					case d.Slot.Active:
						printSlot(w, d.Slot)
						fmt.Fprintln(w, "A slot that is in use can't be dropped: stop the relay that reads it first.")
					default:
						printSlot(w, d.Slot)
						fmt.Fprintf(w, "Would drop this slot. Nothing was changed. To do exactly this:\n  %s\n", a.again(d.Token, &f))
					}
				})
			})
		},
	}
	f.flags(c.Flags())
	return c
}

func printSlot(w io.Writer, s *admin.Slot) {
	defer func() {
		for _, f := range s.Forgotten {
			fmt.Fprintf(w, "UNUSED SLOT: %s\n  → %s\n", monitor.ForgottenText(f), f.Fix())
		}
	}()
	switch {
	case !s.Exists:
		fmt.Fprintf(w, "slot %s: doesn't exist yet; the relay creates it when it starts\n", s.Name)
		return
	case s.Lost:
		fmt.Fprintf(w, "slot %s: INVALID (%s %s); the relay creates a new one when it starts, and no item is lost\n", s.Name, s.WALStatus, s.Invalidation)
		return
	case s.Active:
		fmt.Fprintf(w, "slot %s: read by process %d", s.Name, s.ActivePID)
	default:
		fmt.Fprintf(w, "slot %s: NOBODY READS IT", s.Name)
		if s.InactiveSince != nil {
			fmt.Fprintf(w, " since %s", s.InactiveSince.UTC().Format(time.RFC3339))
		}
	}
	fmt.Fprintf(w, "; the server keeps %s of WAL for it (%s)\n", units.Bytes(s.RetainedBytes), s.WALStatus)
}
