package failover

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// checkHomeName asks for the setting home if the database bills without it.
func (in Inspector) checkHomeName(ctx context.Context, cases *problem.Found) error {
	var billing []string
	for name, lane := range in.Lanes.Purposes() {
		if lane.Bills() {
			billing = append(billing, name)
		}
	}
	if billing == nil || in.Home != "" { // the next relay records it
		return nil
	}
	unnamed, err := home.BillsUnnamed(ctx, in.DB, billing)
	if unnamed {
		cases.Add(delivery.Unnamed, home.NameAdvice,
			"this database bills customers, but the setting `home` is missing. weir needs that name to tell the database from "+
				"a snapshot, so a relay that runs on a snapshot could bill the customers again")
	}
	return err
}

func (in Inspector) checkSlots(ctx context.Context, cases *problem.Found) error {
	found, err := checkpoint.Forgotten(ctx, in.DB, in.Slot)
	for _, s := range found {
		cases.Add(delivery.SlotUnused, s.Fix(), "%s", ForgottenText(s))
	}
	return err
}

// ForgottenText describes a slot that nobody reads.
func ForgottenText(s checkpoint.ForgottenSlot) string {
	by := "Its name suggests that a weir relay created it"
	if s.Known {
		by = "A weir relay used it earlier"
	}
	since := ""
	if s.InactiveSince != nil {
		since = " since " + units.Time(*s.InactiveSince)
	}
	return fmt.Sprintf("nobody reads slot %s%s, and the server keeps %s of WAL for it. %s",
		s.Name, since, units.Bytes(s.RetainedBytes), by)
}
