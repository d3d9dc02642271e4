package main

import (
	"bytes"
	"fmt"
	"math"
	"time"
)

// These are the edges of the area with the curves, in pixels. The legend is to its right.
const (
	plotLeft   = 70.0
	plotRight  = 660.0
	plotTop    = 50.0
	plotBottom = 330.0
)

// plotColours can also be told apart by colour-blind readers.
var plotColours = []string{"#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#000000"}

// plot is a drawing of waits over time. Its vertical axis is logarithmic.
type plot struct {
	bytes.Buffer
	lowest, highest float64 // powers of ten, of milliseconds
}

// drawPlot returns the curves of the trial snapshot as SVG.
func drawPlot(arms []arm, curves map[arm]curve, snapshot time.Duration) []byte {
	p := &plot{highest: 1}
	for _, c := range curves {
		for _, wait := range c {
			if wait > 0 {
				p.lowest = min(p.lowest, math.Floor(powerOf(wait)))
				p.highest = max(p.highest, math.Ceil(powerOf(wait)))
			}
		}
	}
	p.element(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 920 370" font-family="sans-serif" font-size="14">`)
	p.element(`<rect width="100%%" height="100%%" fill="white"/>`)
	p.text(plotLeft, 28, "start", fmt.Sprintf("Median time from commit to arrival, at %d commits a second", snapshotRate))
	p.drawAxes(snapshot)
	for i, a := range arms {
		if c, measured := curves[a]; measured {
			p.drawCurve(i, a.String(), c)
		}
	}
	p.element(`</svg>`)
	return p.Bytes()
}

func powerOf(wait time.Duration) float64 { return math.Log10(1000 * wait.Seconds()) }

func (p *plot) x(step float64) float64 { return plotLeft + (plotRight-plotLeft)*step/allSteps }

func (p *plot) y(power float64) float64 {
	return plotBottom - (plotBottom-plotTop)*(power-p.lowest)/(p.highest-p.lowest)
}

func (p *plot) drawAxes(snapshot time.Duration) {
	begin := p.x(marginSteps)
	end := p.x(marginSteps + snapshotSteps)
	p.element(`<path d="M%.0f %g H%.0f V%g H%.0f z" fill="#f0f0f0"/>`, begin, plotTop, end, plotBottom, begin)
	p.text(begin+10, plotTop+20, "start", "another session holds a snapshot")
	for power := p.lowest; power <= p.highest; power++ {
		p.element(`<path d="M%g %.0f H%g" stroke="#ccc"/>`, plotLeft, p.y(power), plotRight)
		p.text(plotLeft-8, p.y(power)+5, "end", fmt.Sprintf("%g ms", math.Pow(10, power)))
	}
	for share := 0.0; share <= 1; share += 0.25 {
		p.text(begin+share*(end-begin), plotBottom+22, "middle", fmt.Sprintf("%g s", share*snapshot.Seconds()))
	}
}

func (p *plot) drawCurve(index int, name string, c curve) {
	var points []byte
	for step, wait := range c {
		if wait > 0 {
			points = fmt.Appendf(points, "%.0f,%.0f ", p.x(float64(step)+0.5), p.y(powerOf(wait)))
		}
	}
	stroke := fmt.Sprintf(`stroke="%s" stroke-width="2.5"`, plotColours[index%len(plotColours)])
	p.element(`<polyline points="%s" fill="none" %s/>`, bytes.TrimSpace(points), stroke)
	row := plotTop + 10 + 22*float64(index)
	p.element(`<path d="M%g %g h20" %s/>`, plotRight+15, row, stroke)
	p.text(plotRight+42, row+5, "start", name)
}

func (p *plot) text(x, y float64, anchor, text string) {
	p.element(`<text x="%.0f" y="%.0f" text-anchor="%s">%s</text>`, x, y, anchor, text)
}

func (p *plot) element(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }
