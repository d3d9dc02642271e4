package daemon

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/logtap"
)

// logHistory remembers which problems the parts of a relay have logged, so that the health check doesn't repeat them.
//
// A part knows of its own failure first, and logs it at once. Its line has the attribute "problem", with the codes or
// kinds under which the health check may find it, as in problem=delayed.failing. A warning or an error says that the problem
// has begun, and a line of level info that it has ended.
type logHistory struct {
	mu     sync.Mutex
	latest map[logTopic]time.Time
}

type logTopic struct {
	database string // "" if the line concerns all
	problem  string // a code or a kind
	ended    bool
}

// logger returns a logger whose lines are remembered.
func (h *logHistory) logger(log *slog.Logger) *slog.Logger {
	return logtap.Logger(log.Handler(), func(ctx context.Context, to slog.Handler, database string, r slog.Record) error {
		for a := range r.Attrs {
			if a.Key != "problem" || r.Level < slog.LevelInfo {
				continue
			}
			for problem := range strings.FieldsSeq(a.Value.String()) {
				h.note(logTopic{database: database, problem: problem, ended: r.Level < slog.LevelWarn}, r.Time)
			}
		}
		return to.Handle(ctx, r)
	})
}

func (h *logHistory) note(topic logTopic, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.latest == nil {
		h.latest = map[logTopic]time.Time{}
	}
	h.latest[topic] = at
}

// lines returns when a part has last logged that a problem began, and that it ended. A time is zero if none has.
func (h *logHistory) lines(database, code string) (began, ended time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	kind, _, _ := strings.Cut(code, ".")
	for topic, at := range h.latest {
		switch {
		case topic.database != "" && topic.database != database:
		case topic.problem != code && topic.problem != kind:
		case topic.ended && at.After(ended):
			ended = at
		case !topic.ended && at.After(began):
			began = at
		}
	}
	return began, ended
}
