package invoices

import (
	"fmt"
	"slices"
	"time"
)

// quantity is an amount of usage in hundredths.
type quantity int64

const unit quantity = 100

func (q quantity) String() string {
	if q < 0 {
		return "-" + (-q).String()
	}
	return fmt.Sprintf("%d.%02d", q/unit, q%unit)
}

// row is what a producer records: a row of weir.usage, or the correction of a maximum.
type row struct {
	at, recorded time.Time
	ahead        time.Duration // by which its producer dates it later than at: see meter.flushAhead
	region, key  string
	value        quantity
	digits       string // of a float, after the hundredths of value
	carriedFor   string // the customer, if weir has carried it forward
	lowers       *row   // the wrong maximum that an operator corrects to value, with weir usage correct
	job          bool   // it is the old job's to report
}

// drawLedger draws a tenant's usage of a meter, for as long as it is subscribed.
func (p *plan) drawLedger(d dice, t *tenant, s *subscription, m *meter) (rows []*row) {
	final := p.runs[len(p.runs)-1].at // counts all that is recorded
	careless := d.oneIn(3)
	for _, period := range s.periods {
		bounds := []time.Time{period.start, period.end}
		if period.repriced != nil {
			bounds = []time.Time{period.start, period.repricedAt, period.end}
		}
		for i := range len(bounds) - 1 {
			for range pick(d, 0, 1, 2, 3, 4, 6) {
				r := p.drawRow(d, m, bounds[i], bounds[i+1], careless)
				if !period.regenerated.IsZero() && d.oneIn(3) { // it misses only the first invoice
					r.recorded = period.end.Add(p.rules.Grace + d.below(time.Hour))
				}
				if p.admits(t, r) && !slices.ContainsFunc(rows, func(o *row) bool { return o.at.Equal(r.at) }) {
					rows = append(rows, r)
				}
			}
		}
	}
	for _, r := range rows {
		if fix := p.drawCorrection(d, m, r, rows); fix != nil && fix.recorded.Before(final) {
			rows = append(rows, fix)
		}
	}
	slices.SortStableFunc(rows, func(a, b *row) int { return a.recorded.Compare(b.recorded) })
	return rows
}

// admits reports whether a row is counted in the end, for a certain customer. Usage that a move overtakes goes to one or the
// other, depending on its window.
func (p *plan) admits(t *tenant, r *row) bool {
	overtaken := r.at.Before(t.moved) && r.recorded.After(t.moved.Add(-spread-5*time.Second))
	return r.recorded.Before(p.runs[len(p.runs)-1].at) && !overtaken
}

// drawRow draws usage between two bounds, often close to one of them.
func (p *plan) drawRow(d dice, m *meter, from, to time.Time, careless bool) *row {
	r := &row{region: pick(d, "eu", "us", "ap"), value: unit * quantity(1+d.IntN(60))}
	switch d.IntN(12) {
	case 0:
		r.at = from.Add(pick(d, 0, d.below(time.Second), d.below(time.Minute)))
	case 1:
		r.at = from.Add(d.below(catchesUp))
	case 2:
		r.at = to.Add(-time.Microsecond - pick(d, 0, d.below(time.Minute), d.below(-countsAt)))
	case 3, 4:
		r.at = to.Add(announceAt - d.below(time.Hour))
	default:
		r.at = from.Add(d.below(to.Sub(from)))
	}
	if r.recorded = r.at; careless && d.oneIn(3) {
		r.recorded = r.at.Add(d.below(pick(d, 10*time.Minute, 2*time.Hour, p.moments[1].Sub(p.moments[0]))))
	}
	switch {
	case m.name == unique:
		r.key = fmt.Sprint("user", d.IntN(5))
	case d.oneIn(10):
		r.value = 0
	case p.rules.QuantityDecimal: // else weir can't see fractions on an invoice
		r.value += quantity(d.IntN(int(unit)))
	}
	return r
}

// drawCorrection returns the documented correction of a row, or nil. For a level it first makes the row wrong.
func (p *plan) drawCorrection(d dice, m *meter, r *row, rows []*row) *row {
	fix := *r
	fix.recorded = r.recorded.Add(d.below(pick(d, time.Hour, p.moments[1].Sub(p.moments[0]))))
	switch {
	case m.name == last && r.value/unit%5 == 0: // in the same transaction
		fix.recorded = r.recorded
		r.value += 7 * unit
	case m.name == sum && d.oneIn(5):
		fix.value = -pick(d, r.value, r.value/3/unit*unit)
	case m.name == count && d.oneIn(5):
		fix.value = -unit
	case m.name == maximum && d.oneIn(30) && !slices.ContainsFunc(rows, func(o *row) bool { return o.lowers != nil }):
		i := slices.IndexFunc(p.runs, func(u run) bool { return u.fault == healthy && u.at.After(r.recorded) })
		if i == len(p.runs)-1 {
			return nil
		}
		fix.recorded, fix.lowers = p.runs[i].at.Add(spread+10*time.Second), r
		r.value += 1000 * unit
	default:
		return nil
	}
	return &fix
}

const (
	// Each window is an item, and items cost time. So the level of a key returns to 0 within stretch, and that is recorded within tardy.
	stretch = 3 * time.Hour
	tardy   = 2 * time.Hour
	// reach is how long after its time a level may still add to a window.
	reach = stretch + tardy + time.Hour

	perSecond = 3600 * unit
)
