package account

import (
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/payload"
)

// Use is a meter of raw usage whose windows go to one of the account's meters.
type Use struct {
	Name      string // in usage.meters
	Aggregate string // sum, count, last, max or unique
	Event     string // event_name of Stripe's meter
}

// FormulaFor returns the formula that Stripe's meter needs for the windows of an aggregate. Their items carry either a
// level or an amount to add, so it is never count.
func FormulaFor(aggregate string) string {
	if aggregate == "last" {
		return "last"
	}
	return "sum"
}

// Needs returns the formula that the configured usage needs of a meter, or "" if none goes there.
func (a *Account) Needs(event string) string {
	for _, u := range a.config.Usage {
		if u.Event == event {
			return FormulaFor(u.Aggregate)
		}
	}
	return ""
}

// Adds reports whether a meter adds up its events, so that their order doesn't matter. That is unknown until Stripe has
// answered. It is false if the key may not read meters.
func (a *Account) Adds(event string) (adds, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if m := a.meters[event]; m != nil {
		return m.Formula == "sum" || m.Formula == "count", true
	}
	return false, !a.read.IsZero() || !a.tried.IsZero() && a.failed == nil
}

// BillsLast reports whether a meter bills the last of its events. It is known as for Adds. If the key may not read
// meters, the settings of raw usage tell.
func (a *Account) BillsLast(event string) (last, known bool) {
	_, known = a.Adds(event)
	a.mu.Lock()
	defer a.mu.Unlock()
	if m := a.meters[event]; m != nil {
		return m.Formula == "last", true
	}
	needs := a.Needs(event)
	return needs == "last", known || needs != ""
}

// needsFormula reports whether Stripe would accept the event and bill it wrongly if its meter had the wrong formula.
func needsFormula(ev *payload.Event) bool { return ev.Window || strings.HasPrefix(ev.Value, "-") }

// Refuses returns why the meter would lose the event or bill it wrongly, or nil. A nil Meter doesn't exist.
func (m *Meter) Refuses(ev *payload.Event) *payload.Problem {
	if p := m.Problem(ev.Meter, ev.Keys); p != nil || !needsFormula(ev) {
		return p
	}
	const another = "replace the meter (see docs/billing/cutover.md#your-stripe-meter), then requeue"
	switch {
	case ev.Aggregate != "" && m.Formula != FormulaFor(ev.Aggregate):
		return payload.Problemf("meter_formula",
			"meter %q has the formula %s, but usage with the aggregate %s needs the formula %s: %s",
			ev.Meter, m.Formula, ev.Aggregate, FormulaFor(ev.Aggregate), another)
	case ev.Window && m.Formula == "count":
		return payload.Problemf("meter_formula", "meter %q has the formula count, and would bill a whole sum of usage as 1: %s",
			ev.Meter, another)
	case !ev.Window && m.Formula != "sum":
		return payload.Problemf("meter_formula", "meter %q has the formula %s, so the value %s would take nothing back: "+
			"abandon this item, and cancel the original or correct the invoice", ev.Meter, m.Formula, ev.Value)
	}
	return nil
}

// Unfit returns why the active meter would bill the windows of u wrongly and what to do, or "".
func (m *Meter) Unfit(u Use) (why, fix string) {
	fix = "a Stripe meter can't be changed, so move to a new one at a renewal, with the steps in docs/billing/cutover.md#your-stripe-meter"
	if m.Formula == "count" && m.Window == "" && (u.Aggregate == "count" || u.Aggregate == "sum") {
		fix = "use a meter with the formula sum. If this meter has billed nothing yet, deactivate it, " +
			"create a new one with the same event name, and change each subscription to a price on the new meter, " +
			"without proration. weir then reports the usage from before the change. Otherwise move to a new meter at a " +
			"renewal, with the steps in docs/billing/cutover.md#your-stripe-meter. Keep this meter only if each row " +
			"is meant to be billed as 1, whatever its value, and then send an event for each row, as that page shows"
	}
	switch need := FormulaFor(u.Aggregate); {
	case m.Formula != need:
		return fmt.Sprintf("usage.meters.%s: Stripe's meter %s has the formula %s, but usage with the aggregate %s needs "+
			"the formula %s", u.Name, m.Event, m.Formula, u.Aggregate, need), fix
	case m.Window != "":
		return fmt.Sprintf("usage.meters.%s: Stripe's meter %s counts only the latest event of each %s",
			u.Name, m.Event, m.Window), fix
	}
	return "", ""
}

// WrongFormula is the code of an Issue with a meter that would bill the configured usage wrongly.
const WrongFormula = "meter_formula"

// checkUsage checks an active meter against the usage that goes to it.
func (a *Account) checkUsage(m Meter) (issues []Issue) {
	var names []string
	for _, u := range a.config.Usage {
		if u.Event != m.Event {
			continue
		}
		names = append(names, u.Name)
		if why, fix := m.Unfit(u); why != "" {
			issues = append(issues, Issue{Error, WrongFormula, m.Event, why, fix})
		}
	}
	if len(names) > 1 && m.Formula == "last" {
		issues = append(issues, Issue{
			Error, "meter_shared", m.Event,
			"it bills only a customer's latest value, but gets values from each of " +
				"weir's meters " + strings.Join(names, " and "),
			"give each of these usage.meters a Stripe meter (event) of its own",
		})
	}
	return issues
}
