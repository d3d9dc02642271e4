package measure

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A benchmark whose producers fall behind says what they have reached, and meets no goal.
func TestReportHasTheRateReached(t *testing.T) {
	for commitTakes, want := range map[time.Duration]float64{time.Millisecond: 1000, 8 * time.Millisecond: 500} {
		synctest.Test(t, func(t *testing.T) {
			measure := func(ctx context.Context, rate float64) (*Soak, error) {
				_, err := Pace(ctx, rate, 1000, 1, func(context.Context, int64, int64, time.Time) error {
					time.Sleep(commitTakes)
					return nil
				})
				return &Soak{Rate: rate, Goal: soakGoal, Met: true}, err
			}
			soak, rows, err := Measure(t.Context(), measure, 1000)
			if err != nil {
				t.Fatal(err)
			}
			met := want == 1000
			table := fmt.Sprint(rows)
			if math.Abs(soak.ProducerRates[0].Reached-want) > 5 || soak.Met != met || strings.Contains(table, ": met") != met {
				t.Errorf("want %.0f a second, got %+v, met %t in %s", want, soak.ProducerRates, soak.Met, table)
			}
		})
	}
}
