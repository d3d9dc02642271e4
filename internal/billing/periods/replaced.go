package periods

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// A meter can be deactivated, and a new one given its event name. The provider then accepts the usage, but a
// subscription whose price is still on the old meter bills none of it.

// Replaced is a meter with such subscriptions.
type Replaced struct {
	Meter     string    `json:"meter"`
	Event     string    `json:"event"`
	NewID     string    `json:"new_id"`
	Since     time.Time `json:"since"`
	Customers int       `json:"customers"`
	First     []string  `json:"first"` // of them
	Ends      time.Time `json:"ends"`  // the first of their periods
	Used                // in their running periods
}

const replacedNamed = 10

// oldPricesSQL returns the running items on the meter $3 whose customers have none on $4.
const oldPricesSQL = `
SELECT customer, begins, ends
  FROM weir.periods p
 WHERE exporter = $1 AND meter = $3 AND item <> '' AND begins <= $2 AND $2 < ends
   AND NOT EXISTS (SELECT FROM weir.periods n
                    WHERE (n.customer, n.meter) = (p.customer, $4) AND n.exporter = $1 AND n.begins <= $2 AND $2 < n.ends
                   OFFSET 0)`

// findReplaced sets State.Replaced. It makes no statement unless a meter has been replaced.
func (r *round) findReplaced(ctx context.Context) error {
	namesakes, err := r.namesakes(ctx)
	if err != nil {
		return err
	}
	if len(namesakes) == 0 {
		r.state.Replaced = nil
		return nil
	}
	sent, err := r.sentMeters(ctx)
	if err != nil {
		return err
	}
	var all []Replaced
	for event, meters := range sorted.Map(namesakes) {
		name := sent[r.meters[event]].Name
		if name == "" {
			continue
		}
		found := Replaced{Meter: name, Event: event, NewID: meters[len(meters)-1].ID}
		since, err := r.withOldPrices(ctx, &found, meters[:len(meters)-1])
		if err != nil {
			return err
		}
		if len(since) > 0 {
			found.Customers = len(since)
			found.First = slices.Clone(slices.Sorted(maps.Keys(since))[:min(len(since), replacedNamed)])
			found.Used = r.used(ctx, event, since)
			all = append(all, found)
		}
	}
	r.state.Replaced = all
	return nil
}

// namesakes lists the meters again if another relay's round has known of a newer one.
func (r *round) namesakes(ctx context.Context) (provider.Namesakes, error) {
	known := provider.KnownNamesakes(ctx, r.Provider)
	unknown := func(found Replaced) bool {
		return !slices.ContainsFunc(known[found.Event], func(m provider.Namesake) bool { return m.ID == found.NewID })
	}
	if !slices.ContainsFunc(r.state.Replaced, unknown) {
		return known, nil
	}
	if err := r.spend(ctx); err != nil {
		return nil, err
	}
	known, _, err := provider.NamesakesOf(ctx, r.Provider, 0)
	return known, err
}

// withOldPrices returns since when each customer's running period has missed usage. It sets the times of found.
func (r *round) withOldPrices(ctx context.Context, found *Replaced, old []provider.Namesake) (map[string]time.Time, error) {
	since := map[string]time.Time{}
	for _, m := range old {
		if r.now.Sub(m.Until) < changeTakes { // somebody may be moving the prices
			continue
		}
		var customer string
		var begins, ends time.Time
		rows := fetch.Rows(ctx, r.DB, "look for prices on old meters", oldPricesSQL, r.Lane, *r.readAt(), m.ID, found.NewID)
		err := rows.Each([]any{&customer, &begins, &ends}, func() error {
			if len(since) == 0 {
				found.Since = m.Until
				found.Ends = ends
			}
			found.Ends = ledger.Earlier(found.Ends, ends).UTC()
			since[customer] = ledger.Later(begins, m.Until)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return since, nil
}
