package report

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// An application that records levels at random times isn't taken for a job, even if it often repeats a level.
func TestRandomChangesShowNoJob(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		sample := make([]keyReadings, 10+r.IntN(100))
		for i := range sample {
			var at time.Time
			for range 2 + r.IntN(23) {
				at = at.Add(-time.Duration(r.ExpFloat64() * float64(time.Hour)))
				sample[i].Times = append(sample[i].Times, at)
				sample[i].Levels = append(sample[i].Levels, fmt.Sprint(r.IntN(5)))
			}
		}
		if round, byJob := jobRhythm(sample); byJob {
			t.Errorf("seed %d shows a job that runs every %v", seed, round)
		}
	}
}

// A job that rests at weekends isn't dead on Monday morning.
func TestJobMayRestAtWeekends(t *testing.T) {
	friday := time.Date(2026, 3, 13, 9, 0, 0, 0, time.UTC)
	var k keyReadings
	for day := friday; len(k.Times) < 24; day = day.AddDate(0, 0, -1) {
		if day.Weekday() != time.Saturday && day.Weekday() != time.Sunday {
			k.Times = append(k.Times, day)
			k.Levels = append(k.Levels, "5")
		}
	}
	for days, want := range map[int]int{3: 0, 5: 1} {
		m := meterReadings{Now: friday.AddDate(0, 0, days).Add(time.Hour), Latest: friday}
		if got := m.judgeIdleKeys("gb", []keyReadings{k}, 24*time.Hour); len(got) != want {
			t.Errorf("after %d days: got %+v", days, got)
		}
	}
}
