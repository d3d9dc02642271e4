package relay

import (
	"log/slog"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Lost commits explain the repeats of a window that had begun by then, and no others.
func TestRepeatsAfterLostCommits(t *testing.T) {
	failover := time.Date(2026, 3, 10, 12, 30, 0, 0, time.UTC)
	for _, tt := range []struct {
		kind, ref string
		elsewhere int64
	}{
		{"window", "usage/m/2026-03-10T12:00:00Z/2026-03-10T13:00:00Z/1801", 0},
		{"window", "usage/m/2026-03-10T13:00:00Z/2026-03-10T14:00:00Z/1", 1},
		{"usage", "order/2026-03-10T12:00:00Z/1", 1},
	} {
		n := notices{log: slog.New(slog.DiscardHandler), lostUntil: func() time.Time { return failover }}
		item := machine.Item{FirstAttempt: true, SubjectKind: tt.kind, SubjectRef: tt.ref}
		n.duplicates([]machine.Item{item}, []exporter.Outcome{{Kind: exporter.Accepted, Code: exporter.Duplicate}}, failover)
		if got := n.sentElsewhere(); got != tt.elsewhere {
			t.Errorf("%s: %d were sent elsewhere, want %d", tt.ref, got, tt.elsewhere)
		}
	}
}
