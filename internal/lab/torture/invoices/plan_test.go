package invoices

import (
	"fmt"
	"reflect"
	"testing"
)

// A seed decides everything, so that a failure can be had again.
func TestSeedDecides(t *testing.T) {
	story := func(seed uint64) (parts []any) {
		p := draw(seed, Options{})
		for _, l := range p.lines() {
			parts = append(parts, l.String(), l.rows())
		}
		return append(parts, p.runs, p.rules)
	}
	if !reflect.DeepEqual(story(1), story(1)) || reflect.DeepEqual(story(1), story(2)) {
		t.Error("a seed needs one plan of its own")
	}
}

// In the first 50 seeds, each aggregate has lines that must equal the model after each kind of
// change, and each fault occurs.
func TestSeedsCover(t *testing.T) {
	got := map[string]bool{}
	for seed := uint64(1); seed <= 50; seed++ {
		p := draw(seed, Options{})
		for _, r := range p.runs {
			got[string(r.fault)] = true
		}
		for _, l := range p.lines() {
			least, most := p.bounds(l)
			if least == 0 || least != most || l.dropped || p.blurred(l, l.opens) || p.blurred(l, l.closes) {
				continue
			}
			for what, is := range map[string]bool{
				string(l.period.ending): true, string(p.edges): true, "new price": l.period.repriced == l.meter, "move": l.movesWithin(),
			} {
				got[l.meter.name+": "+what] = got[l.meter.name+": "+what] || is
			}
		}
	}
	want := []any{absent, killedEarly, killedBefore, killedAfter, outage, unanswered}
	for _, meter := range []string{sum, count, last, maximum, unique} {
		for _, what := range []any{renewal, anchorReset, cancelAtEnd, cancelNow, noEdges, changeEdges, allEdges, "new price", "move"} {
			want = append(want, fmt.Sprint(meter, ": ", what))
		}
	}
	for _, what := range want {
		if !got[fmt.Sprint(what)] {
			t.Errorf("no seed has %v", what)
		}
	}
}
