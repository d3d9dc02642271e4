package failover

import (
	"context"
	"fmt"
	"time"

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
			"this database bills customers and has no `home`, so a relay on a snapshot of it could bill them again")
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
	by := "by its name, a relay created it"
	if s.Known {
		by = "a relay has used it"
	}
	since := ""
	if s.InactiveSince != nil {
		since = " since " + s.InactiveSince.UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("nobody reads slot %s%s, and the server keeps %s of WAL for it; %s", s.Name, since, units.Bytes(s.RetainedBytes), by)
}
