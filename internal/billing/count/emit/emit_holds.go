package emit

import (
	"context"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

// This file says why a window that is due can't be billed. Nothing may fail because of one window, so whatever
// weir.outbox would refuse is held here.

// obstacles are the facts that may keep a window from making an item.
type obstacles struct {
	mayDivide      bool // nobody has tried yet to divide it at an edge
	awaitsDivision bool // a window of its tenant and meter is being divided, and has been for under ten minutes

	tenantState       string // from elsewhereSQL; "": this database bills the tenant
	spansInsertedEdge bool   // it has usage on both sides of an edge that the application has inserted
	spansPeriods      bool   // of a peak: its series has usage of two periods in one window
	mixedDimensions   bool   // of a peak: the series of its period were told apart by different dimensions
	crowded           bool   // its tenant has too many series in it
	tenantKeyInvalid  bool
	itemExists        bool // an item has the identity of its next one
	twoWays           bool // its tenant's events seem to be recorded twice: see weir.two_ways
}

// handedOver is the tenantState of a window that a move has taken to another database, with all of its rows.
const handedOver = "handed_over"

// elsewhereSQL returns the windows that another database bills, or may bill. Of several databases, one bills a tenant's
// maxima, keys and levels: see package databases.
const elsewhereSQL = `
SELECT w.ctid::text, CASE WHEN state = 'moved' AND w.carried = w.rows THEN '` + handedOver + `' ELSE 'tenant_' || state END
  FROM weir.windows w,
       coalesce((SELECT t.state FROM weir.tenants t WHERE t.tenant_key = w.tenant_key), 'unchecked') state
 WHERE w.ctid = ANY (` + placesParameter + `)
   AND (w.aggregate <> 'time_weighted' OR w.from_at > now() - interval '841 hours')
   AND (state = 'moved' OR state <> 'here' AND current_setting('weir.label', true) <> '')`

// crowdedSQL returns the windows whose tenant has more series in them than the meter allows.
const crowdedSQL = `
SELECT unnest(due.places)
  FROM (SELECT source, tenant_key, meter, from_at, array_agg(ctid::text) AS places
          FROM weir.windows
         WHERE ctid = ANY (` + placesParameter + `)
         GROUP BY 1, 2, 3, 4
        HAVING bool_or(dimensions <> '{}')) due,
       LATERAL (SELECT max_series FROM weir.meters m WHERE m.meter = due.meter ORDER BY valid_from DESC LIMIT 1) meter
 WHERE (SELECT count(*)
          FROM (SELECT FROM weir.windows w
                 WHERE (w.source, w.tenant_key, w.meter, w.from_at) = (due.source, due.tenant_key, due.meter, due.from_at)
                   AND (w.rows > 0 OR w.aggregate = 'time_weighted')
                 LIMIT meter.max_series + 1) series) > meter.max_series`

// readObstacles adds those that most passes needn't look for.
func readObstacles(ctx context.Context, tx *store.Pipeline, due dueWindows) error {
	var state string
	others := due.where(func(w *dueWindow) bool { return !w.isSum() })
	err := others.ask(ctx, tx, "read which database bills each tenant", elsewhereSQL, []any{&state},
		func(w *dueWindow) { w.tenantState = state })
	if err != nil {
		return err
	}
	series := due.where(func(w *dueWindow) bool { return w.dimensions != "{}" })
	if len(series) == 0 {
		return nil
	}
	return due.ask(ctx, tx, "count each tenant's combinations of dimensions", crowdedSQL, nil, func(w *dueWindow) { w.crowded = true })
}

// doubt returns why the window is held even if it seems to owe nothing, as in weir.windows.held, or "".
func (w *dueWindow) doubt(c conditions) string {
	settledByPerson := w.writtenOff.Valid && w.itemValue().IsZero()
	switch {
	case c.nameProblem != "":
		return c.nameProblem
	case w.tenantState != "":
		return w.tenantState
	case !settledByPerson && slices.Contains(c.Misdirected, w.meter):
		return "meter_question"
	case w.spansPeriods && !settledByPerson:
		return "late_edge"
	case w.mixedDimensions && !settledByPerson:
		return "mixed_dimensions"
	}
	return ""
}

// mayBeReported reports whether the window would bill rows that its table had before weir followed it, and that another
// job may have reported where no sum shows it. A peak's item may have them whenever it is made.
func (w *dueWindow) mayBeReported(c conditions) bool {
	if !slices.Contains(c.Unvouched, w.meter) || w.writtenOff.Valid || w.shadowed.Valid {
		return false
	}
	// Usage that has waited for its meter keeps only its hour and its latest time. For one row, that is exact.
	if w.isPeak() && w.rows == 1 && w.firstAt.After(w.from) && !w.lastAt.Before(c.backfilledTo[w.meter]) {
		return false
	}
	item := windowItem{window: w, value: w.itemValue()}
	return item.isBackfill(c) || w.isPeak() && item.value.IsPositive() && w.firstAt.Before(c.backfilledTo[w.meter])
}

// heldAhead is why a peak or a level is held that has a row far ahead. That ends a day before the row's time.
const heldAhead = "future"

// tooLarge is the least value with more digits than a provider takes.
var tooLarge = decimal.New(1, provider.ValueDigits)

// refusal returns why the window's next item can't be made, as in weir.windows.held, or "".
func (w *dueWindow) refusal() string {
	switch {
	case w.mappingVersion == "":
		return "no_meter"
	case w.address == "":
		return "no_customer"
	case w.crowded:
		return "max_series"
	case w.change.Decimal.Abs().GreaterThanOrEqual(tooLarge):
		return "too_many_digits"
	case w.isLevel() && !w.itemValue().Equal(w.change.Decimal): // a second item would replace the level
		return "too_many_digits"
	case w.tenantKeyInvalid:
		return "tenant_key_invalid"
	case w.spansInsertedEdge && !w.isPeak():
		return "late_edge"
	case w.itemExists:
		return "item_exists"
	case w.twoWays:
		return "two_ways"
	}
	return ""
}
