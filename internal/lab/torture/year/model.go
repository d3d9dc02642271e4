package year

import (
	"slices"
	"time"
)

// line is a time in which a customer pays for a meter at one price. For max and unique in flexible mode, it is the
// whole period, since the new price bills only what exceeds the old one's quantity.
type line struct {
	*subscription
	meter      meter
	from, to   time.Time
	foreseen   bool      // the provider has shown its end ahead
	fixed      time.Time // the provider counts it for the last time
	finalized  time.Time // and shows the result
	uninvoiced bool      // no invoice has it
	waived     bool      // the period's level is billed at the new price instead
}

// lines returns a customer's lines for a meter, in order. Trials are free, and have none.
func (p *plan) lines(a *account, customer string, m meter) (all []line) {
	for _, s := range a.subscriptions {
		if s.customer != customer || s.payment == neverPaid || !slices.Contains(s.meters, m) {
			continue
		}
		for _, period := range s.periods {
			if period.trial {
				continue
			}
			l := line{
				subscription: s, meter: m, from: period.start, to: period.end, fixed: p.fixed(period),
				foreseen:   period.end.Equal(period.planned),
				finalized:  period.end.Add(p.rules.DraftDelay + p.rules.Grace),
				uninvoiced: period.ending == walkAway || period.ending == deletion,
			}
			goesOn := s.flexible && (m.aggregate == maximum || m.aggregate == unique)
			if !period.repriced.IsZero() && !goesOn {
				all = append(all, line{
					subscription: s, meter: m, from: l.from, to: period.repriced, fixed: period.repriced,
					finalized: l.finalized, uninvoiced: !s.flexible, waived: !s.flexible && !m.adds(),
				})
				l.from = period.repriced
			}
			all = append(all, l)
		}
	}
	return all
}

// fixed returns when a period's invoice takes no more usage.
func (p *plan) fixed(period period) time.Time {
	at := period.end
	if at.Equal(period.planned) {
		at = at.Add(p.rules.DraftDelay)
	}
	recounts := period.ending == renewal || period.ending.cancels() && p.rules.LastInvoiceHasGrace
	if p.Metronome || recounts && period.repriced.IsZero() {
		return at.Add(p.rules.Grace)
	}
	return at
}

func (l line) has(at time.Time) bool { return !at.Before(l.from) && at.Before(l.to) }

// value returns the meter's aggregate of those rows that are in the line's time. The tenants' levels add up.
func (l line) value(rows []row) (total int64) {
	parts := map[string]int64{}
	for _, r := range rows {
		switch aggregate := l.meter.aggregate; {
		case !r.at.Before(l.to), r.at.Before(l.from) && !l.meter.repeat:
		case aggregate == last, r.at.Before(l.from):
			parts[r.tenant] = r.value
		case aggregate == maximum:
			parts[r.tenant] = max(parts[r.tenant], r.value)
		case aggregate == unique:
			parts[r.key] = 1
		case aggregate == count:
			total++
		default:
			total += r.value
		}
	}
	for _, part := range parts {
		total += part
	}
	return total
}

// sent returns the run by which a row must be sent: when its window is over, or weir can know that its line ends.
func (p *plan) sent(r row, l line) time.Time {
	due := nextHour(r.at).Add(grace)
	if l.foreseen {
		due = earliest(due, l.to.Add(-grace))
	} else if !p.Metronome {
		due = earliest(due, l.to.Add(learnsAt))
	}
	return p.nextRun(due, r.recorded, l.told)
}

// timely returns the rows that a line must have.
func (p *plan) timely(l line, rows []row) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
		sent := p.sent(r, l)
		beyond := func(later row) bool {
			return later.tenant == r.tenant && !later.at.Before(l.to) && later.at.Before(nextHour(r.at))
		}
		if !l.foreseen && l.meter.adds() && slices.ContainsFunc(rows, beyond) { // its window has to be divided first
			sent = p.nextRun(sent, l.to.Add(learnsAt))
		}
		return l.uninvoiced || !sent.Add(p.lag).Before(l.fixed)
	})
}

// advance returns what a time-weighted line can have too much, and a later one gives back: the period's last two
// minutes are sent ahead, and a machine may stop in them.
func (l line) advance(rows []row) (total int64) {
	for _, r := range rows {
		if l.foreseen && r.stops && l.has(r.at) && r.recorded.After(l.to.Add(sendsAt)) {
			total += l.to.Unix() - r.recorded.Unix()
		}
	}
	return total
}

// stranded returns how much of a sum can miss its line, and then find no other.
func (p *plan) stranded(l line, lines []line, rows []row) (total int64) {
	timely := p.timely(l, rows)
	for _, r := range rows {
		if l.has(r.at) && !slices.Contains(timely, r) && !p.takes(lines, latest(l.finalized, p.sent(r, l))) {
			total += l.value([]row{r})
		}
	}
	return total
}

// takes reports whether usage whose loss is proved at a time can be carried to an invoice. weir has a day for that.
func (p *plan) takes(lines []line, proved time.Time) bool {
	for _, at := range []time.Time{p.nextRun(proved), p.nextRun(proved.Add(day))} {
		i := slices.IndexFunc(lines, func(l line) bool { return l.has(at) })
		if i < 0 || lines[i].uninvoiced && !p.takes(lines[i+1:], lines[i].finalized) {
			return false
		}
	}
	return true
}

// levels returns what a line of a last meter may have: the level of its timely rows, or any later one.
func (p *plan) levels(l line, rows []row) (all []int64) {
	for n := len(p.timely(l, rows)); n <= len(rows); n++ {
		all = append(all, l.value(rows[:n]))
	}
	return all
}
