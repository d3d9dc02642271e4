package lanes

import (
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/machine"
)

// maxValues returns the limits for a lane's items in db. If several meters with a max_value feed one of the provider's,
// an item doesn't say which is meant, so the largest holds.
func maxValues(c *config.Config, lane string, db machine.DB) maxvalue.Limits {
	limits := maxvalue.Limits{DB: db, ByMeter: map[string]decimal.Decimal{}}
	for name, event := range events(c, lane) {
		if limit, err := decimal.NewFromString(c.Usage.Meters[name].MaxValue); err == nil {
			limits.ByMeter[event] = decimal.Max(limit, limits.ByMeter[event])
		}
	}
	return limits
}
