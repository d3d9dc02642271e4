package monitor

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/relay"
)

// Each letter is a sample, two seconds after the last: nothing to do (.), an item in flight (h), and with that an
// accepted item (a), a timeout (t) or another failure (f); or a pause (p).
func TestResponsiveness(t *testing.T) {
	for samples, want := range map[string]struct{ silent, resumed bool }{
		"ahhh":    {silent: true},
		"ahh":     {},
		"....hh":  {},
		"aaaaaa":  {},
		"hhthh":   {silent: true},
		"hhfhh":   {},
		"ahhh.":   {},
		"ahhha":   {resumed: true},
		"ahha":    {},
		"app":     {},
		"appa...": {resumed: true},
	} {
		var r responsiveness
		var was relay.LaneStatus
		at := time.Unix(1e9, 0)
		for _, letter := range samples {
			at = at.Add(2 * time.Second)
			l := was
			l.Held = 1
			l.Paused = ""
			switch letter {
			case '.':
				l.Held = 0
			case 'a':
				l.Activity.Outcomes[exporter.Accepted]++
			case 't':
				l.LastFailure = &relay.Failure{At: at, Code: "timeout"}
			case 'f':
				l.LastFailure = &relay.Failure{At: at, Code: "api_error"}
			case 'p':
				l.Held = 0
				l.Paused = "unreachable"
			}
			r = r.after(&was, &l, at)
			was = l
		}
		if r.silent(at) != want.silent || r.resumed.IsZero() == want.resumed {
			t.Errorf("%s: got %+v, want %+v", samples, r, want)
		}
	}
}
