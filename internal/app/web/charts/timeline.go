package charts

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
)

// Timeline is the rollups of the last hour or day, in steps. The last step isn't over yet.
type Timeline struct {
	Day  bool
	Name string // hour or day
	Err  error

	from, now time.Time
	step      time.Duration
	Steps     int
	lanes     map[string][]monitor.Rollup // a step without a rollup has no time
	All       []monitor.Rollup
}

// ReadTimeline reads the period that the parameter span names.
func ReadTimeline(c *web.Site, r *http.Request, period string) (*Timeline, error) {
	t := &Timeline{Name: "hour", now: web.Now(r), step: time.Minute, Steps: 61, lanes: map[string][]monitor.Rollup{}}
	switch period {
	case "", "1h":
	case "24h":
		t.Day, t.Name, t.step, t.Steps = true, "day", 15*time.Minute, 97
	default:
		return nil, web.BadRequest("There is no span %q: use 1h or 24h.", period)
	}
	t.from, t.All = t.now.Truncate(t.step).Add(-time.Duration(t.Steps-1)*t.step), make([]monitor.Rollup, t.Steps)
	var found []monitor.Rollup
	found, t.Err = monitor.ReadRollups(r.Context(), c.Read, t.step, t.from)
	for _, u := range found {
		if i := int(u.At.Sub(t.from) / t.step); i < t.Steps {
			t.lanes[u.Lane] = t.Of(u.Lane)
			t.lanes[u.Lane][i], t.All[i] = u, t.All[i].Plus(u)
		}
	}
	return t, nil
}

// Of returns the steps of a lane, or for "" those of the relays themselves.
func (t *Timeline) Of(lane string) []monitor.Rollup {
	if t.lanes[lane] == nil {
		return make([]monitor.Rollup, t.Steps)
	}
	return t.lanes[lane]
}

// At returns the start of a step.
func (t *Timeline) At(step int) time.Time { return t.from.Add(time.Duration(step) * t.step) }

// part is the number of steps between two labels, and in a row of a chart's table.
func (t *Timeline) part() int { return (t.Steps - 1) / 6 }

// Axis returns the times below a chart.
func (t *Timeline) Axis() (times []time.Time) {
	for i := 0; i < t.Steps; i += t.part() {
		times = append(times, t.At(i))
	}
	return times
}

// Sample is the sum of some steps.
type Sample struct {
	monitor.Rollup
	seconds float64 // that have passed of them: at least ten, since relays write what they did a moment later
}

// RowsPerSecond returns how many rows of usage the relays have counted in a second.
func (u Sample) RowsPerSecond() float64 { return float64(u.UsageRows) / u.seconds }

// Over returns the sum of n steps from the first.
func (t *Timeline) Over(steps []monitor.Rollup, first, n int) (sum Sample) {
	for _, u := range steps[first:min(first+n, t.Steps)] {
		if !u.At.IsZero() {
			sum.Rollup = sum.Plus(u)
		}
	}
	sum.seconds = max(10, min(time.Duration(n)*t.step, t.now.Sub(t.At(first))).Seconds())
	return sum
}

// Charts are drawn this wide and high, and stretched by the style sheet.
const chartWidth, chartHeight = 720.0, 144.0

// Box is a rectangle of a chart.
type Box struct {
	Class         string
	X, Y, W, Fill float64
}

// Box returns a rectangle with a share of a step's width.
func (t *Timeline) Box(class string, step int, share float64) Box {
	w := chartWidth / float64(t.Steps)
	return Box{Class: class, X: math.Round(10*w*float64(step)) / 10, W: math.Ceil(10*w*min(share, 1)) / 10}
}

// Curve is a line of a chart. Its value is NaN where it isn't known.
type Curve struct {
	name  string
	value func(Sample) float64
	text  func(value float64) string
}

func orNaN[T int64 | float64](v *T) float64 {
	if v == nil {
		return math.NaN()
	}
	return float64(*v)
}

func millis(d time.Duration) float64 {
	if d == 0 {
		return math.NaN()
	}
	return d.Seconds() * 1000
}

// estimatedMillis writes a histogram's estimate as exactly as it is known.
func estimatedMillis(ms float64) string {
	if math.IsNaN(ms) {
		return web.Rounded(ms)
	}
	return cmp.Or(LatencyRange(time.Duration(ms*float64(time.Millisecond))), web.Rounded(ms))
}

// The curves.
var (
	SentCurve      = Curve{"Items sent /s", func(u Sample) float64 { return float64(u.Sent) / u.seconds }, web.Rounded}
	CommittedCurve = Curve{"New items /s", func(u Sample) float64 { return orNaN(u.Committed) / u.seconds }, web.Rounded}
	RowsCurve      = Curve{"Rows /s", Sample.RowsPerSecond, web.Rounded}
	AnswerCurve    = Curve{"Response time, ms p50", func(u Sample) float64 { return millis(u.Answers.Quantile(.5)) }, estimatedMillis}
	medianCurve    = Curve{"Delay, ms p50", func(u Sample) float64 { return millis(u.Latency.Quantile(.5)) }, estimatedMillis}
	tailCurve      = Curve{"Delay, ms p99", func(u Sample) float64 { return millis(u.Latency.Quantile(.99)) }, estimatedMillis}
	OldestCurve    = Curve{"Lag of delivery, s", func(u Sample) float64 { return orNaN(u.OldestSeconds) }, web.Rounded}
	LagCurve       = Curve{"Replication lag, ms", func(u Sample) float64 { return orNaN(u.LagSeconds) * 1000 }, web.Rounded}
	KeptCurve      = Curve{"WAL kept, MiB", func(u Sample) float64 { return orNaN(u.RetainedBytes) / (1 << 20) }, web.Rounded}
)

// Chart is a picture of curves, their summary in words, and their numbers.
type Chart struct {
	*Timeline
	Tall    bool
	Heat    bool // its boxes are the cells of a heat map
	Summary string
	Scale   []string // from the top
	Area    string   // below the first line
	Lines   []string
	Boxes   []Box
	Heads   []string
	Rows    []chartRow
}

type chartRow struct {
	From   time.Time
	Values []string
}

// Chart draws curves, and shades the steps in which a lane was paused.
func (t *Timeline) Chart(steps []monitor.Rollup, curves ...Curve) *Chart {
	c := &Chart{Timeline: t}
	values, top := make([][]float64, len(curves)), 0.0
	for k, line := range curves {
		most := 0.0
		for i := range steps {
			v := line.value(t.Over(steps, i, 1))
			if values[k] = append(values[k], v); v > most {
				most = v
			}
		}
		if top = max(top, most); most == 0 {
			c.Summary += fmt.Sprintf("%s: nothing in the last %s. ", line.name, t.Name)
		} else {
			c.Summary += fmt.Sprintf("%s: at most %s in the last %s, lately %s. ", line.name, line.text(most), t.Name, line.text(line.value(t.Over(steps, t.Steps-2, 2))))
		}
		if t.now.Sub(t.At(t.Steps-1)) < 20*time.Second { // a rate of so short a time would look like a drop
			values[k] = values[k][:t.Steps-1]
		}
		c.Heads = append(c.Heads, line.name)
	}
	unit := gridStep(top / 4)
	for i := 4.0; i >= 0; i-- {
		if unit >= 1000 && i > 0 {
			c.Scale = append(c.Scale, web.Rounded(i*unit/1000)+"k")
		} else {
			c.Scale = append(c.Scale, web.Rounded(i*unit))
		}
	}
	for k := range curves {
		line, area := trace(values[k], t.Steps, 4*unit)
		if c.Lines = append(c.Lines, line); k == 0 {
			c.Area = area
		}
	}
	for i, u := range steps {
		if u.PausedSeconds > 0 {
			c.Boxes = Joined(c.Boxes, t.Box("band", i, 1))
		}
		if i%t.part() == 0 {
			row := chartRow{From: t.At(i)}
			for _, line := range curves {
				row.Values = append(row.Values, line.text(line.value(t.Over(steps, i, t.part()))))
			}
			c.Rows = append(c.Rows, row)
		}
	}
	return c
}

// Joined appends a box, or widens the last one if that reaches it.
func Joined(boxes []Box, b Box) []Box {
	if n := len(boxes) - 1; n >= 0 && boxes[n].Class == b.Class && b.X-boxes[n].X-boxes[n].W < 0.5 {
		boxes[n].W = math.Round(10*(b.X+b.W-boxes[n].X)) / 10
		return boxes
	}
	return append(boxes, b)
}

// gridStep returns a round number that is at least least.
func gridStep(least float64) float64 {
	for power := 0.1; ; power *= 10 {
		for _, digit := range []float64{1, 2, 3, 5} {
			if digit*power >= least {
				return digit * power
			}
		}
	}
}

// trace returns the paths of a line and of the area below it. Both have gaps where values are NaN.
func trace(values []float64, steps int, top float64) (line, area string) {
	for i, v := range values {
		if math.IsNaN(v) {
			continue
		}
		x, y := chartWidth*(float64(i)+.5)/float64(steps), chartHeight*(1-v/top)
		if i == 0 || math.IsNaN(values[i-1]) { // it begins a little earlier, so that a single value shows
			line += fmt.Sprintf("M%.1f %.1f", x-3, y)
			area += fmt.Sprintf("M%.1f %.0fV%.1f", x-3, chartHeight, y)
		}
		point := fmt.Sprintf("L%.1f %.1f", x, y)
		line, area = line+point, area+point
		if i == len(values)-1 || math.IsNaN(values[i+1]) {
			area += fmt.Sprintf("V%.0fZ", chartHeight)
		}
	}
	return line, area
}

// heatRows are the upper ends of the heat map's rows, from the bottom.
var heatRows = []time.Duration{time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond,
	50 * time.Millisecond, 250 * time.Millisecond, time.Second, 10 * time.Second, time.Hour}

// Heat draws which share of each step's items took how long from being due to their first send.
func (t *Timeline) Heat() *Chart {
	c := t.Chart(t.All, medianCurve, tailCurve)
	c.Heat = true
	c.Boxes, c.Scale = nil, []string{"> 10s", "1–10s", "0.25–1s", "50–250ms", "10–50ms", "5–10ms", "2–5ms", "1–2ms", "< 1ms"}
	for i, u := range t.All {
		var below int64
		for row, bound := range heatRows {
			if n := u.Latency.Within(bound) - below; n > 0 {
				cell := t.Box("cell", i, .9)
				cell.Y, cell.Fill = chartHeight-16*float64(row+1), math.Round(12+88*math.Sqrt(float64(n)/float64(u.Latency.Count())))/100
				c.Boxes, below = append(c.Boxes, cell), below+n
			}
		}
	}
	return c
}
