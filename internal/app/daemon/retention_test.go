package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestEvery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Minute)
		defer cancel()
		calls := 0
		every(ctx, time.Hour, func(context.Context) { calls++ })
		if calls != 3 {
			t.Errorf("%d calls in two and a half hours, want 3", calls)
		}
	})
}
