package takeover

import (
	"context"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/server"
)

// HalfSent frees the locks of a relay that has vanished or frozen in the middle of a request, which no timeout of
// Postgres does. A session may wait for its relay as long as between two statements. One goroutine may use it.
type HalfSent struct {
	DB  fetch.Writer
	Log *slog.Logger

	since map[string]time.Time // when each wait was first seen
}

// Saw takes the waits that a survey has found, and ends the sessions that have had theirs for too long.
func (h *HalfSent) Saw(ctx context.Context, waits []string) {
	earlier := h.since
	h.since = map[string]time.Time{}
	for _, wait := range waits {
		since, known := earlier[wait]
		switch {
		case !known:
			h.since[wait] = time.Now()
		case time.Since(since) < connect.BriefWait:
			h.since[wait] = since
		default:
			h.end(ctx, wait)
		}
	}
}

func (h *HalfSent) end(ctx context.Context, wait string) {
	ended, err := server.EndHalfSent(ctx, h.DB, wait)
	if err != nil {
		h.Log.Warn("a relay has vanished in the middle of a request, and its session keeps its locks", "session", wait, "error", err,
			"hint", "let all relays log in as one role, so that they may end each other's sessions")
	}
	for _, pid := range ended {
		h.Log.Warn("a relay has vanished in the middle of a request; ended its session to free its locks", "pid", pid)
	}
}
