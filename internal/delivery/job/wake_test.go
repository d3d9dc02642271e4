package job

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestWakeEndsAPauseAfterLeast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wake := make(chan struct{})
		ran := make(chan time.Time)
		j := Paced(Job{First: Never, Least: time.Minute, Wake: wake}, func(context.Context) time.Duration {
			ran <- time.Now()
			return time.Hour
		})
		go Run(t.Context(), slog.Default(), j)
		for _, want := range []time.Duration{0, time.Minute, time.Hour} {
			began := time.Now()
			if want < time.Hour {
				wake <- struct{}{}
			}
			if got := (<-ran).Sub(began); got != want {
				t.Errorf("want a pause of %v, got %v", want, got)
			}
		}
	})
}
