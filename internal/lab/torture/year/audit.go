package year

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// audit compares a bill's invoices and weir's records with the model.
type audit struct {
	*bill
	w         *world
	finalized []billed
	records   map[*line]*record
	wrong     []string
}

func (a *audit) object(format string, args ...any) {
	a.wrong = append(a.wrong, fmt.Sprintf(format, args...))
}

// has returns the quantity that the provider has finalized for a line.
func (a *audit) has(l *line) int64 { return a.billed(l).quantity }

func (a *audit) billed(l *line) (total billed) {
	for _, f := range a.finalized {
		if f.end.After(l.from) && !f.end.After(l.to) {
			total.quantity += f.quantity
			total.cents += f.cents
		}
	}
	return total
}

// arrears has an element for each price in cents: the most units of earlier lines that can still be carried.
type arrears map[int64]int64

// remove takes the cheapest units out, since nobody can tell which ones an invoice or a write-off has had.
func (owed arrears) remove(units int64) {
	for _, unit := range slices.Sorted(maps.Keys(owed)) {
		taken := min(max(units, 0), owed[unit])
		owed[unit] -= taken
		units -= taken
	}
}

// worth returns the most that some of the units would have cost on their own lines, and whether there are so many.
func (owed arrears) worth(units int64) (cents int64, enough bool) {
	for _, unit := range slices.Backward(slices.Sorted(maps.Keys(owed))) {
		taken := min(max(units, 0), owed[unit])
		cents += taken * unit
		units -= taken
	}
	return cents, units <= 0
}

// checkLines judges each invoiced line by itself. It has what was in time, less earlier credits. Beyond its own usage,
// it has only what earlier lines lack and nobody has written off, for no more cents than that would have cost there.
func (a *audit) checkLines() {
	var credit int64 // that can still be carried
	owed := arrears{}
	for _, c := range a.cycles {
		var earlier, earlierMost int64 // of a level
		record := a.records[c.final()]
		writtenOff := record.free + record.waived + record.byPerson + a.w.refunded[c.final()]
		readings := a.w.readings(c, a.usage)
		for _, l := range c {
			if l.fate != invoiced {
				missed := a.w.loss(a.bill, c, l).missed
				if insisted := a.w.insisted[c.final()]; a.w.owes(l, insisted) {
					owed[l.price.unit] += missed
					credit += a.w.excess(cycle{l}, a.usage, insisted)
				} else {
					writtenOff -= missed
				}
				continue
			}
			r := readings[0]
			readings = readings[1:]
			has, paid := a.has(l), a.billed(l).cents
			least := max(r.least-earlierMost, 0)
			most := max(r.most-earlier, 0)
			carried, isOwed := owed.worth(has - most)
			text := fmt.Sprintf("%s to %s has %d, of %d to %d", stamp(l.from), stamp(l.to), has, least, most)
			switch allowed := l.price.cost(most) + carried; {
			case has+credit < least:
				a.object("too little: %s", text)
			case !isOwed:
				a.object("too much: %s", text)
			case paid > allowed:
				a.object("too dear: %s, and costs %d cents of %d", text, paid, allowed)
			case a.meter.aggregate == last && earlierMost == 0 && !slices.Contains(r.possible, has):
				a.object("wrong level: %s", text)
			}
			a.w.result.Lines += int(min(r.right, 1))
			if a.meter.aggregate != last {
				credit = max(credit-max(least-has, 0), 0) + r.most - r.right
				owed.remove(has - most)
				owed[l.price.unit] += max(most-has, 0)
			}
			if !a.meter.adds() {
				earlier += min(has, most)
				earlierMost = max(earlierMost, r.most)
			}
		}
		owed.remove(writtenOff)
	}
}

// checkCents checks that the customer pays no more than the model, after the refunds that weir has listed.
func (a *audit) checkCents() {
	var paid, allowed, refunds, dearest int64
	for _, f := range a.finalized {
		paid += f.cents
	}
	for _, c := range a.cycles {
		allowed += a.w.cents(c, a.usage, a.w.insisted[c.final()])
		if a.w.excess(c, a.usage, true) > 0 {
			for _, l := range c {
				dearest = max(dearest, l.price.unit)
			}
		}
		r := a.records[c.final()]
		refunds += (a.w.refunded[c.final()] + r.reported + r.waiting) * dearest
	}
	if paid-refunds > allowed {
		a.object("overcharged: %d cents paid and %d refunded, of %d", paid, refunds, allowed)
	}
	if paid > allowed {
		a.w.suspect[a.bill] = true
		a.w.note("%s of %s: %d cents paid of %d, and up to %d are refunded or credited",
			a.meter.name, a.customer, paid, allowed, refunds)
	}
	a.w.result.Overcharged += max(paid-allowed, 0)
	a.w.result.Paid += paid
	a.w.result.Cents += allowed
}

// checkUnits checks that each unit is invoiced, free, written off or listed, and only one of these.
func (a *audit) checkUnits() {
	var least, most, billed, recorded int64
	for _, c := range a.cycles {
		low, high := a.w.units(c, a.usage)
		least += low
		most += high
		for _, l := range c {
			billed += a.has(l)
		}
		r := a.records[c.final()]
		recorded += r.total()
		a.w.result.WrittenOff += r.waived + r.byPerson
	}
	if billed+recorded < least {
		a.object("lost: %d invoiced and %d on record, of %d", billed, recorded, least)
	} else if billed+recorded > most {
		a.object("counted twice: %d invoiced and %d on record, of %d", billed, recorded, most)
	}
	a.w.result.Owed += most
}

// checkWriteOffs checks that weir gives up only what no line takes, calls free only what a price includes, and keeps to
// the limit.
func (a *audit) checkWriteOffs() {
	var stranded int64 // and not given up yet; a carry may strand in a later period
	for _, c := range a.cycles {
		var included, answered int64 // answered: what the standing answer covers
		limited := true
		asks := true
		noRemainder := stranded == 0 // no line has an invoice, or usage on its last day
		for _, l := range c {
			lost := a.w.loss(a.bill, c, l)
			stranded += lost.stranded
			included += lost.included
			answered += min(stranded, a.w.waivesUpTo(l))
			limited = limited && a.w.choices[l.cause()] != waive
			asks = asks && a.w.choices[l.fate] == ask
			recent := func(r row) bool { return l.has(r.at) && l.to.Sub(r.at) < day+time.Hour }
			noRemainder = noRemainder && l.fate != invoiced && !slices.ContainsFunc(a.usage, recent)
		}
		r := a.records[c.final()]
		writtenOff := r.waived + r.byPerson + a.w.refunded[c.final()]
		unbilled := writtenOff + r.open + r.reported + r.waiting
		switch period := "the period from " + stamp(c[0].from); {
		case unbilled > stranded:
			a.object("%d of %s are not billed, though only %d had no line", unbilled, period, stranded)
		case r.free > included:
			a.object("%d of %s are called free, but only %d are included", r.free, period, included)
		case writtenOff < 0:
			a.object("the policy has written off a credit of %d of %s", -writtenOff, period)
		case limited && r.waived > answered+a.w.limits[a.meter], (asks || limited && noRemainder) && r.waived > answered:
			a.object("the policy has waived %d of %s without asking", r.waived, period)
		}
		stranded = max(stranded-max(unbilled, 0), 0)
	}
}
