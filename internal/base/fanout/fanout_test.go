package fanout

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A database that hangs is ended, and named. The wait for a place doesn't count towards another's time.
func TestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		labels := []string{"eu", "us", "ap", ""}
		for atOnce, want := range map[int]time.Duration{0: time.Minute, 1: 3 * time.Minute, 2: 2 * time.Minute} {
			began := time.Now()
			limits := Limits{AtOnce: atOnce, Within: time.Minute}
			err := All(t.Context(), labels, limits, func(ctx context.Context, i int, label string) error {
				if i != 1 {
					<-ctx.Done()
				}
				return Wrap(label, ctx.Err())
			})
			const late = "context deadline exceeded"
			if err == nil || err.Error() != "database eu: "+late+"\ndatabase ap: "+late+"\n"+late {
				t.Errorf("%d at once: %v", atOnce, err)
			}
			if took := time.Since(began); took != want {
				t.Errorf("%d at once took %s, want %s", atOnce, took, want)
			}
		}
	})
}
