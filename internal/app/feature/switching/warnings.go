package switching

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
)

// targetPatience is how long a preview waits for a provider's meters.
const targetPatience = 15 * time.Second

// doubts returns what looks like a mistake in the request that makes the schedule next of was.
func doubts(ctx context.Context, db *admin.Database, was, next cutover.Schedule, r request) (warnings []string) {
	i := slices.IndexFunc(next.Cutovers, func(c cutover.Cutover) bool {
		return c.At.Equal(r.At) && (len(r.Tenants) == 0 || c.TenantKey == r.Tenants[0])
	})
	if next.Cutovers[i].Route == nil {
		return wayBack(was)
	}
	for _, route := range []*cutover.Route{next.Cutovers[i].Route, next.Cutovers[i].Copy} {
		if route == nil || route.Lane == was.Own.Lane { // weir doctor checks that one
			continue
		}
		found, err := misfits(ctx, db, was, route)
		if err != nil {
			found = append(found, fmt.Sprintf("weir can't check whether this lane would bill %s correctly: %v", was.Meter, err))
		}
		for _, text := range found {
			warnings = append(warnings, "lane "+route.Lane+": "+text)
		}
	}
	return warnings
}

// wayBack warns if --back may be meant to undo a move, or if no other job is known.
func wayBack(s cutover.Schedule) []string {
	var former, latest string
	for _, c := range s.Cutovers {
		if c.Route != nil && c.Route.Lane != latest {
			former, latest = latest, c.Route.Lane
		}
	}
	stops := fmt.Sprintf("--back stops all billing of %s unless another job reports it", s.Meter)
	switch {
	case former != "":
		return []string{fmt.Sprintf("%s. To undo the move to lane %s, use --to %s instead", stops, latest, former)}
	case !slices.ContainsFunc(s.Cutovers, func(c cutover.Cutover) bool { return c.Route == nil }):
		return []string{stops + ", and weir knows of no other job that has ever reported this meter"}
	}
	return nil
}

// misfits runs a lane's check of meters as if the configuration sent the meter along the route.
func misfits(ctx context.Context, db *admin.Database, s cutover.Schedule, route *cutover.Route) (found []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, targetPatience)
	defer cancel()
	c, m := *db.Settings, db.Settings.Usage.Meters[s.Meter]
	m.Lane, m.Aggregate, m.Event, m.Feature = route.Lane, s.Aggregate, route.Payload["meter"], route.Payload["feature"]
	c.Usage.Meters = map[string]count.Meter{s.Meter: m}
	return lanes.Misfits(ctx, &c, route.Lane, db.Logger)
}
