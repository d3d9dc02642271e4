package usage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/strict"
)

// Rules are the settings of a meter that decide which events it can bill.
type Rules struct {
	Aggregate  string   // sum, count, last, max, unique or time_weighted
	Dimensions []string // those that the meter sends; it ignores others
	// Provider means that the meter's lane sends to a billing provider, which limits texts and times.
	Provider bool
	// MaxAge is how old usage may be when the provider gets it. 0: there is no limit.
	MaxAge time.Duration
}

// Billable is Validate, and also checks for what weir would store but then hold, quarantine or count as nothing. It is
// for callers that can hand an event back to its author. Record and Copy don't call it: they keep such usage. The error
// is a *FieldError.
//
// With nil for the rules, the meter is taken to send sums with all of the event's dimensions to a provider.
func (e Event) Billable(rules *Rules, now time.Time) error {
	if err := e.Validate(); err != nil {
		return err
	}
	if rules == nil {
		rules = &Rules{Aggregate: "sum", Provider: true}
		for _, value := range e.Dimensions {
			if !payload.Short(value) { // the error names the first
				rules.Dimensions = slices.Sorted(maps.Keys(e.Dimensions))
			}
		}
	}
	if flaw := strict.Flaw(e.TenantKey); flaw != "" {
		return &FieldError{"tenant_key", flaw}
	}
	if strings.ContainsFunc(e.Meter, func(r rune) bool { return r < '!' || r > '~' }) {
		return &FieldError{"meter", fmt.Sprintf("is %.40q: the name of a meter is ASCII, without spaces", e.Meter)}
	}
	return cmp.Or(rules.checkQuantity(e), rules.checkDimensions(e.Dimensions), rules.checkTime(e.At, now))
}

// An item's value has so many digits at most, and so many of them after the point.
const itemDigits, itemDecimals = 15, 12

// checkQuantity checks the part of a valid event that the aggregate reads.
func (r *Rules) checkQuantity(e Event) error {
	n, _ := parseNumber(e.Value)
	switch before, after := n.rounded().digits(); {
	case r.Aggregate == "unique" && e.Key == "":
		return &FieldError{"key", "is missing: the meter counts unique keys"}
	case r.Aggregate == "unique", r.Aggregate == "count":
	case r.Aggregate == "time_weighted" && strings.HasPrefix(e.Value, "-") && before+after > 0:
		return &FieldError{"value", "is negative: record the key's new level, not the difference"}
	case before > itemDigits:
		return &FieldError{"value", fmt.Sprintf("has %d digits before the point, at most %d can be billed: use a larger unit", before, itemDigits)}
	case r.Aggregate == "last" && (after > itemDecimals || before+after > itemDigits): // other aggregates carry the rest over
		return &FieldError{"value", fmt.Sprintf("has more than %d digits or %d decimals, too many for a meter with the "+
			"aggregate last: round it", itemDigits, itemDecimals)}
	}
	return nil
}

func (r *Rules) checkDimensions(given map[string]string) error {
	if !r.Provider || r.Aggregate == "last" { // items of levels have no dimensions
		return nil
	}
	for _, name := range r.Dimensions {
		if value, found := given[name]; found && !payload.Short(value) {
			return &FieldError{"dimensions", fmt.Sprintf("has %.60q, which is %.40q: a provider takes 1 to %d printable characters without spaces around them",
				name, value, payload.MaxText)}
		}
	}
	return nil
}

func (r *Rules) checkTime(at, now time.Time) error {
	periodic := r.Aggregate == "max" || r.Aggregate == "unique" // their items have the time of the period's latest usage
	switch {
	case at.IsZero():
	case r.Provider && at.Sub(now) > payload.Patience:
		return &FieldError{"at", fmt.Sprintf("is %s, more than a day in the future: check the sender's clock", at.Format(time.RFC3339))}
	case r.MaxAge > 0 && now.Sub(at) > r.MaxAge && !periodic:
		return &FieldError{"at", fmt.Sprintf("is %s, and the provider takes only usage of the last %d days: unless it was recorded earlier, bill it by hand",
			at.Format(time.RFC3339), r.MaxAge/(24*time.Hour))}
	}
	return nil
}
