package doctor

import (
	"context"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count"
)

// Plans returns what relays say about meters of raw usage, or nil for nil.
func Plans(relays []home.Relay) (plans []count.Plan) {
	for _, r := range relays {
		plans = append(plans, count.Plan{Relay: r.Owner, Meters: r.Meters})
	}
	return plans
}

// Differences returns the meters for which living relays have other settings than those in force.
func Differences(ctx context.Context, db machine.DB) ([]count.Difference, error) {
	relays, err := home.Relays(ctx, db)
	if err != nil {
		return nil, err
	}
	return count.Differences(ctx, db, Plans(relays))
}

// meters looks for relays that would bill usage otherwise than it is billed.
func (d *Doctor) meters(ctx context.Context) {
	const check = "meters"
	found, err := Differences(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
		return
	}
	for _, difference := range found {
		level := Warn
		if difference.Mode() {
			level = Fail
		}
		d.add(check, level, difference.Mend(), "%v", difference)
	}
}
