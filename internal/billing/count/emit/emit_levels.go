package emit

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file is for windows of last values. The provider keeps one level for a customer and meter, so their items replace
// each other, and several windows share one.

var (
	nextLevelsSQL  = statement("levels", store.Variables{"places": placesParameter})
	laterLevelsSQL = statement("later_levels", store.Variables{"places": placesParameter, "elsewhere": "$2::text[]::tid[]"})
)

// readLevels gives one window of each invoice line the level that it has to send as its change, and the others none.
func readLevels(ctx context.Context, tx *store.Pipeline, due dueWindows) error {
	levels := due.where((*dueWindow).isLevel)
	for _, w := range levels {
		w.change = decimal.NullDecimal{}
	}
	var level decimal.NullDecimal
	var found dating
	columns := []any{&level, optionalTime(&found.usedAt), optionalTime(&found.previousAt), optionalTime(&found.echoAt), &found.unchanged}
	senders := levelSenders(levels).where((*dueWindow).isBilled)
	return senders.ask(ctx, tx, "read levels", nextLevelsSQL, columns, func(w *dueWindow) {
		w.change = nullIsZero(level)
		w.dating = found
		w.dating.isLevel = true
		w.dating.line = w.line
		if found.usedAt.IsZero() {
			w.dating.usedAt = w.lastAt
		}
	})
}

// levelSenders returns the windows that send a level for all the others: of each invoice line, the one with the latest
// usage. A tenant that has left the line's customer, or that this database may not bill, has a sender of its own.
func levelSenders(levels dueWindows) dueWindows {
	type group struct {
		meter, address string
		begins, ends   int64
		loneTenant     string
	}
	senders := map[group]*dueWindow{}
	for _, w := range levels {
		g := group{meter: w.meter, address: w.address, begins: w.line.begins.UnixMicro(), ends: w.line.ends.UnixMicro()}
		if w.address == "" || w.address != w.configured || w.tenantState != "" {
			g.loneTenant = w.tenant
		}
		if other, found := senders[g]; !found || latestUsageFirst(w, other) < 0 {
			senders[g] = w
		}
	}
	return slices.Collect(maps.Values(senders))
}

func latestUsageFirst(a, b *dueWindow) int {
	return cmp.Or(b.lastAt.Compare(a.lastAt), cmp.Compare(a.tenant, b.tenant), cmp.Compare(a.dimensions, b.dimensions),
		cmp.Compare(a.source, b.source))
}

// replaceLevel corrects the outcome of a window whose item is a level.
func (w *dueWindow) replaceLevel(o *outcome, level decimal.Decimal, now time.Time) {
	o.emitted = level
	stamp := o.billedAt
	echoAt := w.dating.echoAt
	if echoAt.IsZero() {
		return
	}
	if stamp.Equal(echoAt) && w.billedAt.Before(w.line.ends) { // this item is the echo, and not the window's latest level
		o.billedAt = ledger.Later(stamp, w.billedAt)
	}
	repeated := stamp.Equal(w.billedAt) && level.Equal(w.emitted)
	if stamp.After(echoAt) && !repeated { // the echo follows
		o.nextAt = now
	}
}

// wakeLaterLevels makes the windows due whose levels may follow from those of this pass.
func wakeLaterLevels(_ context.Context, tx *store.Pipeline, due dueWindows) error {
	levels := due.where((*dueWindow).isLevel)
	if len(levels) == 0 {
		return nil
	}
	elsewhere := levels.where(func(w *dueWindow) bool { return w.tenantState != "" })
	tx.Queue("schedule the later windows that a changed level affects", laterLevelsSQL, levels.places(), elsewhere.places())
	return nil
}

// firstTurns has, for each meter and destination, the turn of the levels that a pass sends.
//
// A level depends on what is sent to its period's earlier lines, and by tenants that have left the customer. If those are
// due too, it waits for the next pass.
type firstTurns map[levelDestination]levelTurn

type levelDestination struct{ meter, address string }

// levelTurn orders the levels of one destination.
type levelTurn struct {
	priceSince time.Time // zero for the first line of a period
	tenancy    tenancy
}

// tenancy says how a window's tenant stands to the window's customer.
type tenancy int

const (
	hasLeftCustomer tenancy = iota
	hasCustomer
	hasNoCustomer
)

func levelTurns(due dueWindows) firstTurns {
	first := firstTurns{}
	for _, w := range due.where((*dueWindow).takesTurns) {
		to := levelDestination{meter: w.meter, address: w.address}
		if other, found := first[to]; !found || w.turn().before(other) {
			first[to] = w.turn()
		}
	}
	return first
}

// waits reports whether other levels go before the window's.
func (first firstTurns) waits(w *dueWindow) bool {
	return w.takesTurns() && first[levelDestination{meter: w.meter, address: w.address}].before(w.turn())
}

func (w *dueWindow) takesTurns() bool { return w.isLevel() && w.lane != "" }

func (w *dueWindow) turn() levelTurn {
	var turn levelTurn
	if !w.line.begins.Equal(w.period.begins) {
		turn.priceSince = w.line.begins
	}
	switch w.configured {
	case "":
		turn.tenancy = hasNoCustomer
	case w.address:
		turn.tenancy = hasCustomer
	default:
		turn.tenancy = hasLeftCustomer
	}
	return turn
}

func (t levelTurn) before(other levelTurn) bool {
	return cmp.Or(t.priceSince.Compare(other.priceSince), cmp.Compare(t.tenancy, other.tenancy)) < 0
}
