package charts

import (
	"cmp"
	"fmt"
	"math"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/web"
)

// Bars is a chart of exact quantities. It needs no script: each bar is a link, and a table has the same numbers and links.
type Bars struct {
	Name    string
	Summary string // for those who can't see it
	Bars    []Bar
	Scale   []string // from the top
	Axis    []string
}

// Bar is a day or an hour.
type Bar struct {
	Name     string
	Quantity *decimal.Decimal // nil if it has none yet
	Link     string
	Current  bool

	X, Y, Width, Height float64 // in percent
}

// MostBars limits the days to come for which a chart leaves room.
const MostBars = 400

// NewBars places bars on a scale.
func NewBars(name string, all []Bar) *Bars {
	c := &Bars{Name: name, Bars: all, Summary: name + ": nothing was used."}
	var high, low float64
	for _, b := range all {
		if b.Quantity == nil {
			continue
		}
		value := b.Quantity.InexactFloat64()
		if low = min(low, value); value > high {
			high, c.Summary = value, fmt.Sprintf("%s, from %s to %s. The highest is %s, with %s.", name, all[0].Name, all[len(all)-1].Name, b.Name, web.Number(b.Quantity))
		}
	}
	step := barStep(low, high)
	bottom := math.Floor(low/step) * step
	top := bottom + 4*step
	for i := range 5 {
		c.Scale = append(c.Scale, compact(top-float64(i)*step))
	}
	zero := Percent(top, 4*step) // from the top
	for i := range all {
		b := &all[i]
		b.Width = math.Floor(100_000/float64(len(all))) / 1000
		if b.X = Percent(float64(i), float64(len(all))); b.Quantity != nil && !b.Quantity.IsZero() {
			b.Height, b.Y = max(1, Percent(math.Abs(b.Quantity.InexactFloat64()), 4*step)), zero
			if b.Quantity.IsPositive() {
				b.Y = math.Round(100*(zero-b.Height)) / 100
			}
		}
	}
	if c.Axis = []string{all[0].Name}; len(all) > 4 {
		c.Axis = append(c.Axis, all[len(all)/2].Name)
	}
	if len(all) > 1 {
		c.Axis = append(c.Axis, all[len(all)-1].Name)
	}
	return c
}

// barStep returns the smallest round number of which four steps, with 0 between two of them, reach from low to high.
func barStep(low, high float64) float64 {
	for power := math.Pow(10, math.Floor(math.Log10(cmp.Or(high-low, 4)/4))); ; power *= 10 {
		for _, digits := range []float64{1, 1.5, 2, 2.5, 3, 4, 5, 6, 8} {
			step := digits * power
			if whole := high-low < 1 || step == math.Trunc(step); whole && math.Ceil(high/step)-math.Floor(low/step) <= 4 {
				return step
			}
		}
	}
}

// Percent returns a part of a whole with two decimals, and 0 for what is negative.
func Percent(part, whole float64) float64 {
	if part <= 0 || whole <= 0 {
		return 0
	}
	return math.Round(10_000*part/whole) / 100
}

// compact writes a round number for a scale, such as 1.5M.
func compact(v float64) string {
	units := []string{"", "k", "M", "B", "T"}
	for ; math.Abs(v) >= 1000 && len(units) > 1; units = units[1:] {
		v /= 1000
	}
	return fmt.Sprintf("%.4g%s", v, units[0])
}
