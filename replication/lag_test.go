package replication

import (
	"testing"
	"time"
)

func TestLagIsTheAgeOfTheOldestPosition(t *testing.T) {
	start := time.Unix(1e6, 0)
	second := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
	l := newLag(walSample{end: 1000, at: second(-100)}, walSample{end: 2000, at: start})
	want := func(situation string, now, seconds int) {
		t.Helper()
		if got := l.at(second(now)); got != time.Duration(seconds)*time.Second {
			t.Errorf("%s: got %v, want %d s", situation, got, seconds)
		}
	}
	want("at the start, as old as the checkpoint", 0, 100)
	l.advance(1500, time.Time{})
	want("halfway through what was written before", 1, 51)
	l.advance(1500, second(-20))
	want("within a transaction, as old as its commit", 2, 22)
	l.advance(1600, time.Time{})
	want("after that commit", 3, 23)
	l.add(walSample{end: 3000, at: second(4)})
	l.add(walSample{end: 3000, at: second(5)})
	l.add(walSample{end: 4000, at: second(6)})
	l.advance(2000, time.Time{})
	want("past the start", 10, 6)
	l.advance(3999, time.Time{})
	want("past the next mark", 10, 4)
	l.advance(4000, time.Time{})
	want("caught up", 11, 0)
	l.add(walSample{end: walPage, at: second(12)})
	want("a page that ends within a record", 20, 0)
	l.add(walSample{end: 100 * walPage, at: second(21)})
	want("many pages", 30, 9)
}

func TestLongLagKeepsFewMarks(t *testing.T) {
	const month = 30 * 24 * 3600
	start := time.Unix(1e6, 0)
	l := newLag(walSample{end: 1}, walSample{end: 3, at: start})
	for i := range month {
		l.add(walSample{end: LSN(5 + 2*i), at: start.Add(time.Duration(i) * time.Second)})
	}
	l.advance(month, time.Time{})
	lag := l.at(start.Add(month * time.Second)).Seconds()
	if len(l.samples) > 1000 || lag < 0.99*month/2 || lag > month/2+5 {
		t.Errorf("halfway through a month: %d marks, and a lag of %.0f s", len(l.samples), lag)
	}
}
