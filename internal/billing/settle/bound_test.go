package settle

import (
	"math/rand/v2"
	"testing"

	"github.com/shopspring/decimal"
)

func n(v float64) decimal.Decimal { return decimal.NewFromFloat(v) }

func flat(unit float64) Price { return Price{Tiers: []Tier{{Unit: n(unit)}}} }

func tiered(upTo, first, then float64) Price {
	return Price{Tiers: []Tier{{UpTo: n(upTo), Unit: n(first)}, {Unit: n(then)}}}
}

func TestBound(t *testing.T) {
	at := func(p Price, quantity float64) Line { return Line{Price: p, Quantity: n(quantity)} }
	cent := at(flat(1), 0)
	included := tiered(100, 0, 1)
	falling := tiered(100, 2, 1)
	fee := Price{Tiers: []Tier{{UpTo: n(100), Unit: n(1)}, {Unit: n(1), Flat: n(500)}}}
	packs := Price{Tiers: flat(500).Tiers, Pack: n(100), RoundUp: true}
	volume := Price{Tiers: falling.Tiers, Volume: true}
	prepaid := Line{Price: flat(1), Balance: "a"}
	for name, tt := range map[string]struct {
		own, open        Line
		debt, free, fits float64
	}{
		"the same price":             {own: cent, open: cent, debt: 7.5, fits: 7.5},
		"a dearer one":               {own: cent, open: at(flat(1.01), 0), debt: 70},
		"partly included":            {own: at(included, 80), open: cent, debt: 70, free: 20, fits: 50},
		"a fraction is included":     {own: at(included, 99.8), open: cent, debt: 0.7, free: 0.2, fits: 0.5},
		"beyond a cap":               {own: at(tiered(100, 1, 0), 80), open: cent, debt: 70, free: 50, fits: 20},
		"a cheap tier isn't reached": {own: at(falling, 100), open: at(falling, 99), debt: 70},
		"a cheap tier is reached":    {own: at(falling, 100), open: at(falling, 100), debt: 70, fits: 70},
		"a fee is within reach":      {own: cent, open: at(fee, 100), debt: 70},
		"a fee is paid":              {own: cent, open: at(fee, 101), debt: 70, fits: 70},
		"in a pack that is paid":     {own: at(packs, 10), open: at(packs, 0), debt: 70, free: 70},
		"in a new pack":              {own: at(packs, 90), open: at(packs, 0), debt: 70, fits: 70},
		"more makes all cheaper":     {own: at(volume, 90), open: cent, debt: 70, free: 70},
		"the same balance":           {own: prepaid, open: prepaid, debt: 70, fits: 70},
		"no such balance":            {own: prepaid, open: cent, debt: 70},
		"an unused amount off": {
			own: Line{Price: flat(3), Allowance: n(100)}, open: at(flat(3), 0), debt: 70, free: 34, fits: 36,
		},
		"still cheaper than invoiced": {
			own: Line{Price: volume, Quantity: n(90), Decided: n(20)}, open: cent, debt: 70, free: 70,
		},
		"a credit":                  {own: at(flat(1), 80), open: cent, debt: -70, fits: -70},
		"a credit that was dropped": {own: cent, open: cent, debt: -70, fits: -70},
		"a credit at a lower price": {own: at(flat(2), 80), open: cent, debt: -70},
		"a credit under a coupon":   {own: at(flat(1), 80), open: Line{Price: flat(1), MostOff: n(0.5)}, debt: -70},
		"a credit of free units":    {own: at(included, 120), open: at(included, 120), debt: -70, free: -50, fits: -20},
	} {
		if got := Bound(n(tt.debt), tt.own, &tt.open); !got.Free.Equal(n(tt.free)) || !got.Fits.Equal(n(tt.fits)) {
			t.Errorf("%s: got %+v, want %v free and %v that fit", name, got, tt.free, tt.fits)
		}
	}
}

// tariff is a price that the test works out by itself, unit by unit. Its tiers have ten units each.
type tariff struct {
	units, fees   []int
	volume        bool
	pack, percent int
}

func drawTariff(r *rand.Rand) tariff {
	p := tariff{volume: r.IntN(4) == 0, percent: []int{0, 0, 0, 25, 100}[r.IntN(5)]}
	for range 1 + r.IntN(3) {
		p.units = append(p.units, r.IntN(4))
		p.fees = append(p.fees, 15*(r.IntN(4)/3))
	}
	if len(p.units) == 1 && r.IntN(3) == 0 {
		p.pack = 4
	}
	return p
}

// bill is in hundredths of a cent.
func (p tariff) bill(quantity int) int {
	if p.pack > 0 {
		quantity = (quantity + p.pack - 1) / p.pack
	}
	tierOf := func(unit int) int { return min((unit-1)/10, len(p.units)-1) }
	cents := p.fees[0]
	for unit := 1; unit <= quantity; unit++ {
		cents += p.units[tierOf(unit)]
		if tierOf(unit) != tierOf(unit-1) {
			cents += p.fees[tierOf(unit)]
		}
	}
	if p.volume {
		cents = quantity*p.units[tierOf(quantity)] + p.fees[tierOf(quantity)]
	}
	return cents * (100 - p.percent)
}

func (p tariff) line(quantity int) Line {
	l := Line{Quantity: n(float64(quantity)), Off: n(float64(p.percent) / 100)}
	l.MostOff = l.Off
	l.Price = Price{Volume: p.volume, Pack: n(float64(p.pack)), RoundUp: true}
	for i, unit := range p.units {
		l.Tiers = append(l.Tiers, Tier{UpTo: n(float64(10 + 10*i)), Unit: n(float64(unit)), Flat: n(float64(p.fees[i]))})
	}
	return l
}

// However often the rest of a debt is offered, and whatever is used afterwards, the customer pays no more.
func TestNoCarryOvercharges(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	moved := 0
	const stories = 2000
	for range stories {
		own := drawTariff(r)
		open := []tariff{own, drawTariff(r)}[r.IntN(2)]
		invoiced := r.IntN(35)
		debt := r.IntN(60) - invoiced
		used := r.IntN(35) - min(debt, 0)
		var free, carried int
		for range 3 {
			target := open.line(used + carried)
			source := own.line(invoiced)
			source.Decided = n(float64(free + carried))
			s := Bound(n(float64(debt-free-carried)), source, &target)
			free += int(s.Free.IntPart())
			carried += int(s.Fits.IntPart())
		}
		owed := own.bill(invoiced+debt) - own.bill(invoiced)
		if rest := debt - free - carried; rest*debt < 0 || free == debt && owed*debt > 0 {
			t.Fatalf("%d on %d at %+v: %d are free, and %d carried", debt, invoiced, own, free, carried)
		}
		if carried == 0 {
			continue
		}
		moved++
		pack := open.bill(open.pack) - open.bill(0)
		for total := used; total < used+40; total++ {
			if paid := open.bill(total+carried) - open.bill(total); paid > owed+pack {
				t.Fatalf("%d on %d at %+v cost %d, but %d on %d at %+v cost %d",
					debt, invoiced, own, owed, carried, total, open, paid)
			}
		}
	}
	if moved < stories/4 {
		t.Errorf("only %d of %d stories carry anything", moved, stories)
	}
}
