package relay

import (
	"log/slog"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Lost commits explain the repeats right after them, and those of a window that had begun by then, and no others.
func TestRepeatsAfterLostCommits(t *testing.T) {
	failover := time.Date(2026, 3, 10, 12, 30, 0, 0, time.UTC)
	for _, tt := range []struct {
		kind, ref string
		enqueued  time.Duration // after the failover
		elsewhere int64
	}{
		{"window", "usage/m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1801", time.Hour, 0},
		{"window", "usage/m/2026-03-10T13:00:00Z/2026-03-10T14:00:00Z/1", time.Hour, 1},
		{"usage", "order/2026-03-10T12:00:00Z/1", time.Hour, 1},
		{"usage", "order/17", 14 * time.Minute, 0},
		{"usage", "order/18", 15 * time.Minute, 1},
	} {
		n := notices{log: slog.New(slog.DiscardHandler)}
		item := machine.Item{FirstAttempt: true, SubjectKind: tt.kind, SubjectRef: tt.ref, InsertedAt: failover.Add(tt.enqueued), LostUntil: failover}
		n.duplicates([]machine.Item{item}, []exporter.Outcome{{Kind: exporter.Accepted, Code: exporter.Duplicate}}, failover)
		if got := n.sentElsewhere(); got != tt.elsewhere {
			t.Errorf("%s: %d were sent elsewhere, want %d", tt.ref, got, tt.elsewhere)
		}
	}
}
