package reconcile

import (
	"context"

	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/reporters"
	"github.com/weir-relay/weir/machine"
)

// Reporters is the result of CompareReporters: the Series that were compared, the Requests that were made, and how many
// series were Skipped because no requests were left. In JSON these are series, requests and not_looked_at.
type Reporters = reporters.Reporters

// SeriesSums compares the hours of a Customer on a Meter (its event name).
//
//   - Why, unless it is "", says why it isn't compared.
//   - Shadowed counts another job's hours in which either side has usage. Weir and Provider are their totals, or latest
//     levels. Differ has those of the hours in which the two differ.
//   - Watched counts weir's hours after a cutover. In those of Doubled, the provider has usage that weir can't have sent.
//
// JSON has these names in lower case, except for shadow_hours and watched_hours.
type SeriesSums = reporters.SeriesSums

// ByPeriod is SeriesSums.Why for a maximum or unique keys. It holds for all of the meter's customers in shadow mode.
const ByPeriod = reporters.ByPeriod

// HourSums are both numbers of an Hour: those of Weir and of the Provider. JSON has these names in lower case.
type HourSums = reporters.HourSums

// CompareReporters compares the series of meters that have cutovers, the busiest first, and writes nothing. Without
// q.From, it covers the last MaxHours hours, as far as weir was counting then.
func (r *Reconciler) CompareReporters(ctx context.Context, q Query) (*Reporters, error) {
	return reporters.CompareReporters(ctx, r.lane, q.scope(), q.MaxRequests)
}

// Watch is what the rounds of a Lane have found around cutovers. Every database has it.
//
//   - At is the time of the latest round, Age how long ago that was, and Error why it failed. Interval is that of the rounds.
//   - Series is how many are in shadow mode or shortly after a cutover, and Seen how many of them have had their turn.
//     Turn is the place of the latest series in the order of turns.
//   - Differ has some series in shadow mode that differed at their latest turn, each with its latest such hour.
//   - Unlike names the databases whose cutovers aren't those of the first.
//   - Since and Meters select the drifts that follow a cutover. Doubled counts this database's unsettled drifts of that
//     kind in which the provider has more, and Example is the Key of one.
//
// JSON has these names in lower case.
type Watch = reporters.Watch

// ReadWatches returns what the rounds of each lane have found around cutovers.
func ReadWatches(ctx context.Context, db machine.DB) ([]Watch, error) {
	return reporters.ReadWatches(ctx, db)
}
