package year

import (
	"slices"
	"time"
)

// This file says what a customer owes, from the story alone.

// bill is all that a customer pays for a meter.
type bill struct {
	*account
	customer string
	meter    meter
	addOn    bool // it is that of a second price on the meter
	usage    []row
	cycles   []cycle // trials and pauses are free, and have none
}

// cycle is the lines of one billing period, in order. It owes the aggregate of its usage once.
type cycle []*line

// line is a time in which a customer pays for a meter at one price.
type line struct {
	*subscription
	meter     meter
	price     price
	fate      fate
	begins    time.Time // its billing period
	from, to  time.Time
	foreseen  bool      // the provider has shown its end ahead
	fixed     time.Time // the provider counts it for the last time
	finalized time.Time // and shows the result
}

// allBills returns one for each customer and each meter that it uses.
func (p *plan) allBills() (all []*bill) {
	for _, a := range p.accounts {
		var customers []string
		for _, s := range a.subscriptions {
			customers = append(customers, s.customer)
		}
		for _, customer := range slices.Compact(customers) {
			for _, m := range slices.Concat(a.meters, a.included) {
				cycles := p.cycles(a, customer, m)
				all = append(all, &bill{account: a, customer: customer, meter: m, usage: a.rows[m], cycles: cycles})
				if a.subscriptions[0].habit == AddOn {
					all = append(all, p.addOnBill(all[len(all)-1]))
				}
			}
		}
	}
	return all
}

func (p *plan) cycles(a *account, customer string, m meter) (all []cycle) {
	for _, s := range a.subscriptions {
		if s.customer != customer || s.payment == neverPaid || !slices.Contains(s.meters, m) {
			continue
		}
		for _, period := range s.periods {
			if !period.trial {
				all = append(all, p.divide(s, period, m))
			}
		}
	}
	return all
}

// divide returns a line for each price of a period.
func (p *plan) divide(s *subscription, period period, m meter) (c cycle) {
	rest := line{
		subscription: s, meter: m, price: period.tariff.prices[m], fate: invoiced,
		begins: period.start, from: period.start, to: period.end, fixed: p.fixed(period),
		foreseen:  period.end.Equal(period.planned),
		finalized: period.end.Add(p.rules.DraftDelay + p.rules.Grace),
	}
	if period.ending == walkAway || period.ending == deletion {
		rest.fate = uninvoiced
	} else if period.ending == newPlan && !s.flexible {
		rest.fate = dropped
	}
	for _, change := range period.changes {
		old := rest
		old.to = change.at
		old.fixed = change.at
		old.foreseen = false
		if !s.flexible {
			old.fate = dropped
		} else if !change.prorated {
			old.fate = unprorated
		}
		c = append(c, &old)
		rest.from = change.at
		rest.price = change.tariff.prices[m]
	}
	return append(c, &rest)
}

// fixed returns when a period's invoice takes no more usage.
func (p *plan) fixed(period period) time.Time {
	at := period.end
	if at.Equal(period.planned) {
		at = at.Add(p.rules.DraftDelay)
	}
	recounts := period.ending == renewal || period.ending.cancels() && p.rules.LastInvoiceHasGrace
	if p.Metronome || recounts && period.changes == nil {
		return at.Add(p.rules.Grace)
	}
	return at
}

func (l *line) has(at time.Time) bool { return !at.Before(l.from) && at.Before(l.to) }

func (b *bill) lines() []*line { return slices.Concat(b.cycles...) }

func (c cycle) final() *line { return c[len(c)-1] }

// with returns the lines that the provider invoices, and some others.
func (c cycle) with(others ...*line) cycle {
	return slices.DeleteFunc(slices.Clone(c), func(l *line) bool {
		return l.fate != invoiced && !slices.Contains(others, l)
	})
}

// value returns the meter's aggregate over the time of some lines. The tenants' levels add up.
func (c cycle) value(rows []row) (total int64) {
	parts := map[string]int64{}
	for _, l := range c {
		for name, value := range l.parts(rows) {
			switch {
			case l.meter.adds():
				parts[name] += value
			case l.meter.aggregate == last:
				parts[name] = value
			default:
				parts[name] = max(parts[name], value)
			}
		}
	}
	for _, part := range parts {
		total += part
	}
	return total
}

// parts returns a line's aggregate for each tenant or key. A last level holds until its period ends, and a repeated one
// for ever. Of two with the same time, the later row holds. A level that ends as the line begins never holds in it.
func (l *line) parts(rows []row) map[string]int64 {
	parts := map[string]int64{}
	since := map[string]time.Time{} // by tenant
	for _, r := range rows {
		replaces := l.meter.repeat && r.at.Equal(l.from) && since[r.tenant].Before(l.from)
		since[r.tenant] = r.at
		holds := l.meter.repeat || l.meter.aggregate == last && !r.at.Before(l.begins)
		switch aggregate := l.meter.aggregate; {
		case !r.at.Before(l.to), r.at.Before(l.from) && !holds:
		case aggregate == last, r.at.Before(l.from), replaces:
			parts[r.tenant] = r.value
		case aggregate == maximum:
			parts[r.tenant] = max(parts[r.tenant], r.value)
		case aggregate == unique:
			parts[r.key] = 1
		case aggregate == count:
			parts[r.tenant] += max(min(r.value, 1), -1)
		default:
			parts[r.tenant] += r.value
		}
	}
	return parts
}

// debt returns what a line without an invoice adds to the invoiced lines of its period.
func (c cycle) debt(l *line, rows []row) int64 {
	return max(c.with(l).value(rows)-c.with().value(rows), 0)
}

// units returns the least and the most that a period owes. They differ only if a level has fallen after a price change,
// and may have been too late for the earlier line, which stays as it is.
func (p *plan) units(c cycle, rows []row) (least, most int64) {
	least = c.value(rows)
	most = least
	for _, r := range p.readings(c, rows) {
		least = max(least, min(r.least, r.right))
		most = max(most, r.right)
	}
	for i, l := range c {
		if l.fate == uninvoiced && l.meter.aggregate == last { // the last invoice would have had this line
			most = max(most, c[:i+1].value(rows))
		}
	}
	return least, most
}

// cents returns the most that a period may cost, wherever its usage is billed. Usage without a line costs what it adds
// to the period at its own price, unless it is waived. insisted says that a person has decided to bill it.
func (p *plan) cents(c cycle, rows []row, insisted bool) (total int64) {
	whole := c.value(rows)
	for _, l := range c {
		if p.owes(l, insisted) {
			debt := c.debt(l, rows)
			beside := max(whole-debt, 0)
			total += l.price.cost(beside+debt) - l.price.cost(beside)
		}
	}
	readings := p.readings(c, rows)
	if !c.final().meter.adds() {
		return total + dearest(readings, 0, whole)
	}
	for _, r := range readings {
		total += r.price.cost(r.right)
	}
	return total
}

// dearest returns the most that the lines of a level can cost. Each gets the level so far, less what the earlier ones
// bill. So a level that misses a price change is billed at the new price.
func dearest(readings []reading, earlier, whole int64) (cents int64) {
	if len(readings) == 0 {
		return 0
	}
	r := readings[0]
	owed := max(r.right, min(whole, readings[len(readings)-1].right))
	for _, level := range []int64{r.least, r.right, r.most} {
		units := max(min(level, owed)-earlier, 0)
		cents = max(cents, r.price.cost(units)+dearest(readings[1:], earlier+units, whole))
	}
	return cents
}
