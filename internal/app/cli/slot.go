package cli

import (
	"context"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/feature/status"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/replication"
)

// slotCommand returns weir slot, which shows, creates and drops the replication slot.
func slotCommand() *kit.Command {
	return kit.Group("slot", "Show, create or drop the replication slot",
		slotStatusCommand(), slotCreateCommand(), slotDropCommand())
}

func slotStatusCommand() *kit.Command {
	return &kit.Command{
		Use:   "status",
		Short: "Show the slot, and how much WAL the server keeps for it",
		Run: func(ctx context.Context, a *kit.App) error {
			s, err := a.DB.Slot(ctx)
			if err != nil {
				return err
			}
			status.PrintSlot(a.Result(s), s)
			return nil
		},
	}
}

func slotCreateCommand() *kit.Command {
	return &kit.Command{
		Use:   "create",
		Short: "Create the slot before the relay's first start",
		Long: `Create the slot, and count the existing items. The relay does this by itself when it starts. But
the server creates a slot only after all running transactions have ended: doing it beforehand
saves the relay that wait.`,
		Run: func(ctx context.Context, a *kit.App) error {
			counter := checkpoint.NewCounter(a.DB.Pool, a.DB.Logger)
			at, err := replication.Create(ctx, lanes.Replication(a.Settings, a.DB.Logger), counter)
			if err != nil {
				return err
			}
			name := a.Settings.Replication.Slot
			a.Result(map[string]any{"slot": name, "lsn": at.String()}).Say("Created slot %s at %v. From now on, the server keeps its WAL until a relay has read it.", name, at)
			return nil
		},
	}
}

func slotDropCommand() *kit.Command {
	return &kit.Command{
		Use:   "drop",
		Short: "Drop the slot, so that the server keeps no WAL for it",
		Long: `Drop the slot when you stop using weir: for a slot that nobody reads, the server keeps WAL until
its disk is full. No item is lost, because the tables have them all. A relay that starts later
creates a new slot.

The preview shows the slot and prints a token. --yes --token drops it if nothing has read it since.`,
		Confirm: action.Unsigned,
		Run:     dropSlot,
	}
}

func dropSlot(ctx context.Context, a *kit.App) error {
	s, err := a.DB.SlotNamed(ctx, a.Settings.Replication.Slot)
	if err != nil {
		return err
	}
	a.Action.Show(s.Name, s.Exists, s.Confirmed)
	if err = a.Action.Stale(); s.Exists {
		err = a.Action.Do(func() error { return replication.Drop(ctx, lanes.Replication(a.Settings, a.DB.Logger)) })
	}
	if err != nil {
		return err
	}
	switch w := a.Result(DroppedSlot{Dropped: a.Action.Done, Slot: s, Token: a.Action.Token}); {
	case !s.Exists:
		w.Say("slot %s: doesn't exist", s.Name)
	case a.Action.Done:
		w.Say("Dropped slot %s. It kept %s of WAL.", s.Name, units.Bytes(s.RetainedBytes))
	case s.Active:
		status.PrintSlot(w, s)
		w.Say("A slot that is in use can't be dropped: stop the relay that reads it first.")
	default:
		status.PrintSlot(w, s)
		a.Offer(w, "Would drop this slot. Nothing was changed. To do exactly this:")
	}
	return nil
}

// DroppedSlot is a slot that was dropped, or would be.
type DroppedSlot struct {
	Dropped bool        `json:"dropped"`
	Slot    *admin.Slot `json:"slot"`
	Token   string      `json:"token"`
}
