package daemon

import (
	"context"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// refuseOtherRoute returns an error if a lane would repeat an item by another route than an earlier release has tried.
// Call it before this relay reports, so that the latest report always has the route of such items.
func (s *site) refuseOtherRoute(ctx context.Context) error {
	for _, l := range s.sending {
		routed, hasRoutes := l.Exporter.(exporter.Routed)
		if !hasRoutes {
			continue
		}
		usual, _ := routed.Routes()
		provider := s.Settings.Billing(l.Name)
		items, err := monitor.TriedByOtherRoute(ctx, s.Pool, l.Name, usual, provider.Remembers)
		if err != nil {
			return err
		}
		if items == 0 {
			continue
		}
		before := "true"
		if usual == machine.Streamed {
			before = "auto"
		}
		return refusef("lane %s has %s that an earlier release has tried with another value of stream. A retry would use "+
			"a different endpoint, so %s may bill the usage twice: set lanes.%[1]s.%[4]s.stream to %[5]s for now. "+
			"Change it once those items are sent and weir queue lists no uncertain item, or %[6]s after their first attempt",
			l.Name, units.Plural(int(items), "item"), provider.Name, provider.Type, before, provider.Memory())
	}
	return nil
}
