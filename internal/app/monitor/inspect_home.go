package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/engine/deliver"
)

// checkHomeName asks for the setting home if the database bills without it.
func checkHomeName(ctx context.Context, in *Inspection) error {
	var billing []string
	for name := range in.Settings.Lanes {
		if in.Settings.Bills(name) {
			billing = append(billing, name)
		}
	}
	if billing == nil || in.Settings.Home != "" { // the next relay records it
		return nil
	}
	unnamed, err := home.BillsUnnamed(ctx, in.DB, billing)
	if unnamed {
		in.Add(deliver.Unnamed, home.NameAdvice,
			"this database bills customers and has no `home`, so a relay on a snapshot of it could bill them again")
	}
	return err
}
