package daemon

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

func TestUnconfirmedItemsCallNobodyAtFirst(t *testing.T) {
	for age, want := range map[time.Duration]problem.Severity{2 * time.Hour: problem.Warning, 4 * time.Hour: problem.Ticket} {
		stuck := retention.Unconfirmed.New("", "")
		stuck.Since = new(time.Now().Add(-age))
		var r remover
		r.stuck.set([]problem.Case{stuck})
		if got := r.problems()[0].Severity; got != want {
			t.Errorf("after %v: got %s, want %s", age, got, want)
		}
	}
}
