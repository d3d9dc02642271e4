package account

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Namesakes returns the meters that share an event name, as provider.NamesakesOf describes.
func (a *Account) Namesakes(ctx context.Context, maxAge time.Duration) (_ provider.Namesakes, listed bool, err error) {
	a.mu.Lock()
	age := a.config.Now().Sub(a.listed)
	a.mu.Unlock()
	listed = maxAge != provider.AnyAge && age > maxAge
	if listed {
		_, err = a.Meters(ctx)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.namesakes, listed, err
}

// namesakesAmong groups meters by event name. deactivated has the times of the inactive ones, by id.
func namesakesAmong(meters []Meter, deactivated map[string]time.Time) provider.Namesakes {
	current := ByEvent(meters)
	all := provider.Namesakes{}
	for _, m := range meters {
		if m.ID != current[m.Event].ID {
			all[m.Event] = append(all[m.Event], m.namesake(deactivated[m.ID]))
		}
	}
	for event, earlier := range all {
		slices.SortFunc(earlier, func(a, b provider.Namesake) int { return a.Until.Compare(b.Until) })
		all[event] = append(earlier, current[event].namesake(time.Time{}))
	}
	return all
}

func (m *Meter) namesake(until time.Time) provider.Namesake {
	formula := ledger.Formula(m.Formula)
	if m.Window != "" || !slices.Contains([]ledger.Formula{ledger.Sum, ledger.Count, ledger.Last}, formula) {
		formula = ""
	}
	return provider.Namesake{ID: m.ID, Formula: formula, Until: until}
}
