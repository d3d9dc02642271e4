package settle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

// Account is one customer's meter.
type Account struct {
	Debts  []Debt    // oldest first, with the settled ones of their periods
	Open   *Opening  // nil until a debt was read anew
	Known  time.Time // until when the provider's events are read
	Counts bool      // the meter counts events, so none can be taken back
	// Unbalanced means that its invoices bill more than its usage explains. The policy then only gives back.
	Unbalanced bool
}

// Choice is what a seller wants for usage that may have been dropped on purpose.
type Choice string

// The choices. Without one, such usage is written off within the limit.
const (
	Waive Choice = "waive"
	Carry Choice = "carry"
	Ask   Choice = "ask"
)

// Policy is what may be decided without a person.
type Policy struct {
	Carry bool
	// Limit is the most that is written off for a billing period. Without one, only Debt.Late is settled.
	Limit   decimal.NullDecimal
	Choices map[Cause]Choice // only for Unprorated and Uninvoiced
}

// State is what becomes of the undecided part of a debt.
type State int

// The states.
const (
	Settled State = iota // there is none
	Unread               // read the debt and its prices anew, and decide again
	Delayed              // see Delays
	Waiting              // the policy will settle it
	Asking               // a person must
)

// Verdict says what becomes of a debt, once its decision is recorded.
type Verdict struct {
	State State
	Why   string // the rest isn't carried, or ""
	// LastDay is when the policy stops waiting for a cheaper tier, and Until when it wants to decide again.
	LastDay, Until time.Time
	// OwnCost is what the newly carried usage would have cost, and NewCost the most that it costs now.
	OwnCost, NewCost decimal.Decimal
	Reversed         string // why an earlier decision is taken back, or ""
}

// RefundDue begins the Why of a credit that no line can take.
const RefundDue = "a refund is due"

// patience is how long a debt above the limit waits for a subscription to bill again.
const patience = 80 * day

// Decide returns a verdict and a decision for each debt of an account. Most decisions are empty.
func Decide(a Account, p Policy, now time.Time) (verdicts []Verdict, made []Decision) {
	a.Debts = slices.Clone(a.Debts)
	a.Open = new(*cmp.Or(a.Open, &Opening{}))
	for i := range a.Debts {
		d := &a.Debts[i]
		outdated := slices.ContainsFunc(made, func(earlier Decision) bool { return d.Used.Has(earlier.Dated) })
		d.Obstacles = append(slices.Clip(d.Obstacles), Delays.Warn("").If(outdated))
		h := hearing{account: &a, policy: p, now: now, debt: d, balance: d.balance()}
		h.made = Decision{At: now, Intent: Waived}
		h.LastDay = d.LastDay
		h.State, h.Why = h.decide()
		if h.State == Unread {
			h.made = Decision{}
		}
		d.Decisions = append(slices.Clip(d.Decisions), h.made)
		verdicts = append(verdicts, h.Verdict)
		made = append(made, h.made)
	}
	return verdicts, made
}

// hearing decides about one debt. Its balance includes what it has decided so far.
type hearing struct {
	account *Account
	policy  Policy
	now     time.Time
	debt    *Debt

	balance
	Verdict
	made Decision
}

// Halts returns the state of a debt about which the effect lets the policy decide nothing, and otherwise Settled.
func (e Effect) Halts() State {
	return [...]State{Doubts: Asking, Suspends: Waiting, Delays: Delayed}[e]
}

func (h *hearing) decide() (State, string) {
	d := h.debt
	rule := d.Cause.Rule()
	carries := h.policy.Choices[d.Cause] == Carry
	obstacle := Worst(rule.If(!carries), Worst(d.Obstacles...))
	if obstacle.Effect >= Doubts {
		return h.conclude(obstacle.Effect.Halts(), obstacle.Why)
	}
	h.followCorrections()
	if carried, overpaid := h.account.overpaid(d); overpaid.GreaterThan(h.overpaid) {
		if d.Own == nil {
			return Unread, ""
		}
		h.makeAmends(carried, overpaid.Sub(h.overpaid))
	}
	if d.Own != nil && h.policy.Carry {
		h.recall()
		h.shrinkCarry()
	}
	switch {
	case !h.made.Dated.IsZero(): // a decision has one item
		return h.conclude(Delayed, "")
	case h.responsibleFor().IsZero():
		return h.conclude(Asking, "")
	case d.Credited:
		return Asking, "the invoice has credit notes, which may have settled it"
	case h.account.Unbalanced && h.owed.IsPositive():
		return Asking, "another line has more than weir sent, and may have billed it: if so, write this one off first"
	case h.owed.Sign() == -h.unclear.Sign():
		return Asking, "it corrects usage that a person wrote off, and may have billed by hand"
	case !h.ripe():
		return Waiting, "its period may still bill it"
	case d.Own == nil:
		return Unread, ""
	case d.Due:
		return Waiting, "its period isn't invoiced yet"
	}
	if h.owed.IsNegative() && rule.Priced { // whatever the cause, the customer gets back what was paid
		obstacle = Worst(d.Obstacles...)
		h.reopenFree()
	}
	return h.price(obstacle)
}

// conclude returns a state for what is still undecided, if anything is.
func (h *hearing) conclude(state State, why string) (State, string) {
	switch {
	case !h.owed.IsZero():
		return state, why
	case !h.stuck.IsZero():
		return Asking, ""
	}
	return Settled, why
}

// responsibleFor returns the undecided usage that the settings let the policy settle.
func (h *hearing) responsibleFor() decimal.Decimal {
	switch {
	case h.policy.Limit.Valid, h.policy.Carry && h.debt.Void:
		return h.owed
	case h.policy.Carry:
		return decimal.Max(h.debt.within(h.debt.Late, h.balance), decimal.Zero)
	}
	return decimal.Zero
}

// ripe reports whether a dropped term's price and amount are sure. Otherwise it sets Until. Events appear in any order,
// and a period's later usage may bill the same peak.
func (h *hearing) ripe() bool {
	d := h.debt
	switch {
	case d.Cause != Dropped && (d.Cause != Unknown || d.Kind == ""), h.owed.IsNegative():
	case h.account.Known.Before(d.End.Add(EventLag)) && h.now.Before(d.End.Add(day)):
		h.Until = h.now
	case d.Peak && h.now.Before(d.Closes.Add(-day)):
		h.Until = d.Closes.Add(-day)
	}
	return h.Until.IsZero()
}

func (h *hearing) waive(amount decimal.Decimal) {
	h.made.WrittenOff = h.made.WrittenOff.Add(amount)
	h.waived = h.waived.Add(amount)
	h.owed = h.owed.Sub(amount)
}

func (h *hearing) record(s Split) {
	h.made.Carried = h.made.Carried.Add(s.Fits)
	h.carried = h.carried.Add(s.Fits)
	h.made.Free = h.made.Free.Add(s.Free)
	h.free = h.free.Add(s.Free)
	h.made.WrittenOff = h.made.WrittenOff.Add(s.Free)
	h.owed = h.owed.Sub(s.Fits).Sub(s.Free)
	open := &h.account.Open.Quote
	open.Quantity = open.Quantity.Add(s.Fits)
}

// rely notes the most that what has just been carried adds to the open line.
func (h *hearing) rely(cost decimal.Decimal) {
	h.made.Cost = decimal.NewNullDecimal(h.made.Cost.Decimal.Add(cost))
	h.cost = h.cost.Add(cost)
}

// followCorrections keeps write-offs with their usage: a correction of waived usage is waived, and so is what
// restores it.
func (h *hearing) followCorrections() {
	if !h.lapsed.IsZero() {
		h.made.WrittenOff = h.lapsed.Neg()
		h.made.Stuck = h.lapsed.Neg()
		h.made.Withdrawn = h.debt.Withdrawn
		h.Reversed = "usage that was written off has been abandoned"
	}
	less := Common(h.owed, decimal.Min(h.waived.Neg(), decimal.Zero))
	if change := less.Add(Common(h.owed, h.corrected)); !change.IsZero() {
		h.waive(change)
		h.Reversed = "usage that was written off has been corrected"
	}
}

// reopenFree takes back what was called free of a credit. That is only free as long as the rest is given, so both
// are priced together.
func (h *hearing) reopenFree() {
	h.record(Split{Free: decimal.Max(h.mostFree.Add(h.amends).Sub(h.free), decimal.Zero)})
}

// makeAmends owes the customer what some carried units have cost beyond their bound, or without a price those units.
func (h *hearing) makeAmends(units, overpaid decimal.Decimal) {
	h.reopenFree()
	if h.debt.Own.Tiers != nil {
		units = h.debt.amendsFor(overpaid, units, h.balance)
	}
	h.record(Split{Free: units})
	h.made.Amends = units
	h.made.Overpaid = overpaid
	h.amends = h.amends.Add(units)
	h.Reversed = "a correction has put usage that was carried into another tier"
}

// recall takes back what was carried to the open line, if its grounds have changed. It is then decided anew.
func (h *hearing) recall() {
	d := h.debt
	open := h.account.Open
	if open.Obstacle.Refuses || h.account.Counts {
		return
	}
	carried := d.carriedIn(open.span(), d.Void || d.Credited)
	back := Split{Fits: carried.Carried.Neg(), Free: carried.Free.Neg()}
	cost := carried.Cost.Decimal
	without := open.Quote.Line
	if without.Quantity.IsZero() { // it may be unknown, but has the carry
		without.Quantity = decimal.Max(carried.Carried, decimal.Zero)
	}
	without.Quantity = without.Quantity.Add(back.Fits)
	switch {
	case back.Fits.IsZero():
		return
	case without.Tiers != nil && !cmp.Or(carried.Onto, &without).dearest().Equal(without.dearest()):
		return // its line has ended
	case d.Credited, d.Void && h.owed.Sign() == back.Fits.Sign():
		h.Reversed = "the invoice from which usage was carried is void or has a credit note"
	case h.owed.Sign() == back.Fits.Sign():
		h.Reversed = "usage that was carried has been corrected, or is billed otherwise"
	case without.Tiers != nil && without.AddsAtMost(back.Fits.Neg()).GreaterThan(cost):
		h.Reversed = "the open line has other discounts or less usage, so the carry may cost more"
	default:
		return
	}
	h.record(back)
	h.rely(cost.Neg())
	open.Quote.Line = without
}

// backdating is how old the time of an item may be.
const backdating = 30 * day

// shrinkCarry takes back as much of a carried peak as the later usage of its period has reached, once it is too late
// to recall the carry. That has the carry's own time, so it cancels the later usage whether or not both are in time.
func (h *hearing) shrinkCarry() {
	d := h.debt
	carried := d.carriedIn(Span{Start: later(d.Period, h.now.Add(-backdating)), End: d.Closes}, false)
	back := Common(h.owed, carried.Carried.Neg())
	paid, corrects := d.carryLine(back, h.balance)
	if !d.Peak || !corrects || !h.made.Carried.IsZero() {
		return
	}
	h.made.Carried = back
	h.made.Dated = carried.Dated
	h.owed = h.owed.Sub(back)
	h.rely(back.Mul(paid.dearest()))
	h.Reversed = "later usage of the period has reached the peak that was carried"
}

// price records what is free, carries what fits the open line, and says what becomes of the rest.
func (h *hearing) price(obstacle Obstacle) (State, string) {
	d := h.debt
	open := h.account.Open
	amount := Common(d.within(d.Missed, h.balance), h.responsibleFor())
	sameLine := d.Cause == Expired && d.Used.End.After(open.Start)
	obstacle = Worst(obstacle,
		Bars.Warn("").If(!h.policy.Carry || amount.IsZero()),
		Bars.Warn("the meter counts events, and none can be taken back").If(h.account.Counts && amount.IsNegative()))
	if obstacle.Effect < Bars {
		obstacle = Worst(obstacle, open.Obstacle, Worst(d.Own.Unread, open.Quote.Unread).If(!sameLine && !open.Obstacle.Refuses))
	}
	if obstacle.Effect >= Doubts {
		return obstacle.Effect.Halts(), obstacle.Why
	}
	switch {
	case d.Lined && h.owed.IsPositive() && d.ownLine(h.owed, h.balance).lowers(h.owed):
		return Asking, "it would have lowered the price of the whole line, so the customer is owed a refund"
	case obstacle.Effect != Allows:
	case sameLine:
		h.record(Split{Fits: amount})
	default:
		obstacle.Why = h.carry(amount)
	}
	if rest := h.responsibleFor(); d.Own.Tiers != nil {
		h.record(Bound(rest, d.ownLine(rest, h.balance), nil))
	}
	state := h.remainder(obstacle)
	if state == Asking && h.owed.IsNegative() {
		return Asking, strings.TrimSuffix(RefundDue+": "+obstacle.Why, ": ")
	}
	return h.conclude(state, obstacle.Why)
}

// lowers reports whether a line would have cost less with some more usage, as at a volume price.
func (l Line) lowers(units decimal.Decimal) bool {
	return l.Volume && l.net(l.Quantity.Add(l.Decided).Add(units)).LessThan(l.net(l.Quantity))
}

// carry carries as much of an amount as the bound allows, and says why not more, or returns "".
func (h *hearing) carry(amount decimal.Decimal) string {
	own := h.debt.ownLine(amount, h.balance)
	open := h.debt.reliable(h.account.Open.Quote.Line)
	split := Bound(amount, own, &open)
	h.record(split)
	rest := amount.Sub(split.Free).Sub(split.Fits)
	if !split.Fits.IsZero() {
		cost := open.AddsAtMost(split.Fits)
		before := h.debt.carriedIn(h.account.Open.span(), false).Carried.Add(h.made.Carried).Sub(split.Fits)
		if floor := open.floor(split.Fits); floor.IsPositive() {
			h.made.Floor = decimal.Max(h.made.Floor, floor.Sub(before))
		}
		h.OwnCost = h.OwnCost.Add(own.Adds(amount.Sub(rest)))
		h.NewCost = h.NewCost.Add(cost)
		h.rely(cost)
		h.made.Onto = &open
	}
	if rest.IsZero() {
		return ""
	} else if split.Fits.IsPositive() { // the open line may have reached a cheaper tier
		return h.carry(rest)
	}
	return cmp.Or(own.CoveredUnlike(open), fmt.Sprintf("it would have cost %s %s in its own period, and may cost %s %s now",
		own.Adds(amount).Round(4), own.Currency, open.AddsAtMost(amount.Sub(split.Free)).Round(4), open.Currency))
}

// remainder waits while a line may still take what is owed. Then it writes that off, or asks.
func (h *hearing) remainder(obstacle Obstacle) State {
	d := h.debt
	open := h.account.Open
	dearer := obstacle.Effect == Allows && obstacle.Why != ""
	if dearer {
		lastDay := open.Closes.Add(-day)
		h.LastDay = earlier(cmp.Or(h.LastDay, lastDay), lastDay)
	}
	choice := h.policy.Choices[d.Cause]
	small := h.owed.IsPositive() && h.waivable()
	switch {
	case h.owed.IsZero(), !h.responsibleFor().Equal(h.owed):
		return Asking
	case dearer && h.now.Before(h.LastDay):
		if rest := h.LastDay.Sub(h.now) / 4; rest > day {
			h.Until = h.now.Add(rest)
		}
		return Waiting
	case !h.policy.Limit.Valid:
		return Asking
	case d.Cause == Dropped && d.inPeriodOf(&open.Place): // a correction or a later level may still come
		return Waiting
	case obstacle.Effect == Defers && (small || h.now.Sub(d.Closes) < patience):
		return Waiting
	case d.Cause == Unknown && h.policy.Carry && open.Subscribed: // a permission may be all that is missing
		return Asking
	case h.owed.IsNegative() && h.owed.Add(h.waived).GreaterThanOrEqual(d.Shifted):
	case h.owed.IsNegative(), choice == Ask, !small && choice != Waive:
		return Asking
	}
	h.waive(h.owed)
	return Settled
}

// waivable reports whether the period stays within the limit if what is owed is written off. What the seller has
// chosen to waive doesn't count.
func (h *hearing) waivable() bool {
	total := h.waived.Add(h.owed).Mul(decimal.NewFromInt(max(h.debt.Unit, 1)))
	for i := range h.account.Debts {
		other := &h.account.Debts[i]
		if other != h.debt && other.inPeriodOf(&h.debt.Place) && h.policy.Choices[other.Cause] != Waive {
			b := other.balance()
			total = total.Add(decimal.Max(Common(b.waived, b.waived.Add(b.owed)), decimal.Zero)) // its corrections are waived too
		}
	}
	return total.LessThanOrEqual(h.policy.Limit.Decimal)
}
