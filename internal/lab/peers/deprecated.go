package main

import "slices"

// firstFigures has the JSON fields that a peer had before there were several rates. Latency is that of the first rate.
//
// Deprecated: read figures.Figures.
type firstFigures struct {
	P50      float64   `json:"p50_ms"`
	P99      float64   `json:"p99_ms"`
	Drain    float64   `json:"drain_items_per_second"`
	Call     float64   `json:"calls_per_second"`
	P50Ratio float64   `json:"p50_over_weirs"`
	P99Ratio float64   `json:"p99_over_weirs"`
	Slower   float64   `json:"weirs_drain_over_this"`
	Fewer    float64   `json:"weirs_calls_over_this"`
	P50s     []float64 `json:"p50_ms_rounds"`
	P99s     []float64 `json:"p99_ms_rounds"`
	Drains   []float64 `json:"drain_rounds"`
	Calls    []float64 `json:"calls_rounds"`
}

// first returns those fields of a peer whose medians are known.
func (r *result) first(f *figures) firstFigures {
	named := func(f *figures, name string) *figure {
		if at := slices.IndexFunc(f.Figures, func(g *figure) bool { return g.Name == name }); at >= 0 {
			return f.Figures[at]
		}
		return &figure{}
	}
	overWeirs := func(g *figure) float64 {
		if len(g.Rounds) == 0 {
			return 0
		}
		return r.median(ratios(g.Rounds, named(r.Peers[0], g.Name).Rounds))
	}
	p50, p99, drain, calls := named(f, "p50 ms"), named(f, "p99 ms"), named(f, "drain/s"), named(f, "calls/s")
	return firstFigures{
		p50.Median, p99.Median, drain.Median, calls.Median,
		overWeirs(p50), overWeirs(p99), drain.Ratio, calls.Ratio,
		p50.Rounds, p99.Rounds, drain.Rounds, calls.Rounds,
	}
}
