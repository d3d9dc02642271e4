package metric

import (
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// A metric that is unknown when it is registered is declared all the same, and appears once it is known.
func TestSet(t *testing.T) {
	var set Set
	var known bool
	set.Gauge("a", "A.", "lane").WithLabelValues("x").Set(2)
	set.Counter("b_total", "B.").WithLabelValues().Add(3)
	set.Add(Scraped(func(s Scrape) {
		s.Series("c_total", "C.", "lane")(4, "x")
		s.If(known).Value("d", Flag(known), "D.")
	}))
	registry := prometheus.NewPedanticRegistry()
	if err := set.Register(registry); err != nil {
		t.Fatal(err)
	}
	if set.Register(registry) == nil {
		t.Error("it was registered twice")
	}
	want := []string{"weir_a 2 0", "weir_b_total 0 3", "weir_c_total 0 4"}
	for _, known = range []bool{false, true} {
		families, err := registry.Gather()
		var got []string
		for _, f := range families {
			got = append(got, fmt.Sprint(f.GetName(), " ", f.Metric[0].Gauge.GetValue(), f.Metric[0].Counter.GetValue()))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("want %v, got %v, %v", want, got, err)
		}
		want = append(want, "weir_d 1 0")
	}
}
