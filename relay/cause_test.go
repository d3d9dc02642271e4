package relay

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Health and status report the current cause, not the one at the beginning of the trouble.
func TestPresentCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		troubles, log := &troubles{}, slog.New(slog.DiscardHandler)
		troubles.failed(log, "", StepHome, "", errors.New("terminated"))
		troubles.failed(log, "stripe", StepClaim, "", errors.New("terminated"))
		for range 75 {
			time.Sleep(time.Second)
			troubles.failed(log, "stripe", StepSweep, "", errors.New("refused"))
		}
		if worst, found := troubles.blockingTrouble(troubledAfter); !found || worst.Error != "refused" {
			t.Errorf("got %v, %t", worst, found)
		}
		for _, trouble := range troubles.list() {
			if trouble.Lane == "stripe" && !strings.Contains(trouble.String(), "refused") {
				t.Errorf("got %v", trouble)
			}
		}
		troubles.works(log, "stripe", StepSweep)
		troubles.works(log, "stripe", StepClaim)
		if worst, found := troubles.blockingTrouble(troubledAfter); !found || worst.Step != StepHome {
			t.Errorf("got %v, %t", worst, found)
		}
	})
}
