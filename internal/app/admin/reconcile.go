package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// Compare does what weir reconcile asks for: it compares what the lanes that bill have sent with their providers' sums. lane
// limits it to one of them. With apply, it confirms the items of hours that agree, and records those that differ.
func (db *Database) Compare(ctx context.Context, lane string, q reconcile.Query, apply bool) (found []LaneExamination, err error) {
	for _, name := range db.BillingLanes(lane) {
		reconciler, err := db.Reconciler(db.Pool, name)
		if err != nil {
			return nil, err
		}
		l := LaneExamination{Lane: name}
		l.Examination, l.Confirmed, err = reconciler.Review(ctx, q, apply)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", name, err)
		}
		found = append(found, l)
	}
	if len(found) == 0 {
		return nil, action.Inputf("there is no Stripe or Metronome lane %s: weir config show lists the lanes", lane)
	}
	return found, nil
}

// LaneExamination is the result of a comparison in one lane.
type LaneExamination struct {
	Lane string `json:"lane"`
	*reconcile.Examination
	Confirmed int `json:"items_confirmed"`
}

// Reconciler returns that of a lane, which works on a pool or in a transaction.
func (db *Database) Reconciler(on reconcile.DB, lane string) (*reconcile.Reconciler, error) {
	records, err := lanes.RecordsOf(db.Settings, lane, db.Logger)
	if err != nil {
		return nil, err
	}
	settings := lanes.Reconciling(db.Settings, on, lane, records, db.Logger)
	settings.Databases = lanes.Databases(db.All)
	made, err := reconcile.New(settings)
	if err != nil {
		return nil, fmt.Errorf("lane %s: %w", lane, err)
	}
	return made, nil
}

// NotCompared returns why a relay's latest comparison with the provider's sums has failed, or "" if none has.
func (f *Flow) NotCompared() string {
	if needs := unverifiable(f); len(needs) > 0 {
		return needs[0].More()
	}
	return ""
}

// Place names the hour of a customer on a meter.
func Place(k reconcile.Key) string {
	return fmt.Sprintf("%s on %s, %s", sanitize.Line(k.Customer), sanitize.Line(k.Meter), units.Time(k.Hour))
}

// BillingLanes returns the names of the lanes that bill, in order. only, unless it is "", limits them to one.
func (db *Database) BillingLanes(only string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(db.Settings.Lanes)), func(name string) bool {
		return !db.Settings.Bills(name) || only != "" && name != only
	})
}
