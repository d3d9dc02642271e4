package relay

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// A few accepted items wait longer for their settle than anything else, unless something waits for that settle.
func TestOnlyAcceptedItemsLinger(t *testing.T) {
	add := func(l *lane, n int, kind exporter.Kind) {
		l.settler.outcomes.add(make([]machine.Item, n), slices.Repeat([]exporter.Outcome{{Kind: kind}}, n))
	}
	const later = (settlePause + acceptPause) / 2
	for name, test := range map[string]struct {
		before  func(*lane)
		later   func(l *lane, done chan struct{})
		awaited bool
		want    time.Duration
	}{
		"accepted":                {later: func(l *lane, _ chan struct{}) { add(l, 1, exporter.Accepted) }, want: acceptPause},
		"a retry":                 {before: func(l *lane) { add(l, 1, exporter.Retry) }, want: settlePause},
		"a later retry":           {later: func(l *lane, _ chan struct{}) { add(l, 1, exporter.Retry) }, want: later},
		"enough":                  {later: func(l *lane, _ chan struct{}) { add(l, settleEnough, exporter.Accepted) }, want: later},
		"a shutdown":              {later: func(_ *lane, done chan struct{}) { close(done) }, want: later},
		"Drain":                   {awaited: true, want: settlePause},
		"repeat is false":         {before: func(l *lane) { l.limits.Once = true }, want: settlePause},
		"stop_the_line":           {before: func(l *lane) { l.order = machine.StopTheLine }},
		"nothing waits in a line": {before: func(l *lane) { l.order = machine.PerKey }, want: linePause},
		"an item begins to wait": {want: linePause / 2, before: func(l *lane) {
			l.order = machine.PerKey
			time.AfterFunc(linePause/2, l.settler.hurry)
		}},
		"an item waits for a call": {before: func(l *lane) {
			l.order = machine.PerKey
			l.settler.outcomes.take()
			l.settler.hurry()
			add(l, 1, exporter.Accepted)
		}},
		"a run ends": {before: func(l *lane) {
			l.order = machine.PerKey
			l.settler.add([]machine.Item{{ID: 2, Follows: 1}}, []exporter.Outcome{{Kind: exporter.Accepted}})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := loose(t, newProvider())
				done := make(chan struct{})
				add(l, 1, exporter.Accepted)
				if test.before != nil {
					test.before(l)
				}
				if test.later != nil {
					time.AfterFunc(later, func() { test.later(l, done) })
				}
				began := time.Now()
				l.settler.gather(t.Context(), done, began, test.awaited)
				if got := time.Since(began); got != test.want {
					t.Errorf("waited %v, want %v", got, test.want)
				}
				l.settler.outcomes.take()
				select {
				case <-l.settler.outcomes.added:
				default:
				}
				if add(l, 1, exporter.Accepted); len(l.settler.outcomes.added) == 0 {
					t.Error("the next outcome doesn't wake the writer")
				}
			})
		})
	}
}
