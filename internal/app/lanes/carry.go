package lanes

import (
	"maps"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/config"
)

// events returns the event name of each meter of raw usage that a lane sends.
func events(c *config.Config, lane string) map[string]string {
	all := map[string]string{}
	for name, m := range c.Usage.Meters {
		if m.Lane == lane {
			all[name] = c.Event(name)
		}
	}
	return all
}

// CarriedForward returns the events of a lane whose late usage needs no person: those for which all meters of raw usage have
// carry_forward.
func CarriedForward(c *config.Config, lane string) []string {
	all := events(c, lane)
	carried := slices.Sorted(maps.Values(all))
	for name, event := range all {
		if !c.Usage.Meters[name].CarryForward {
			carried = slices.DeleteFunc(carried, func(e string) bool { return e == event })
		}
	}
	return carried
}

// WriteOffLimits returns the events of a lane for which all meters of raw usage have write_off_up_to, with the lowest.
func WriteOffLimits(c *config.Config, lane string) map[string]decimal.Decimal {
	limits := map[string]decimal.Decimal{}
	unset := map[string]bool{}
	for name, event := range events(c, lane) {
		limit, err := decimal.NewFromString(c.Usage.Meters[name].WriteOffUpTo)
		if err != nil {
			unset[event] = true
		} else if other, has := limits[event]; !has || limit.LessThan(other) {
			limits[event] = limit
		}
	}
	maps.DeleteFunc(limits, func(event string, _ decimal.Decimal) bool { return unset[event] })
	return limits
}
