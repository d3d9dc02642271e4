package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/delivery/problem"
)

const (
	// foundWithin is how long a part's failure may take to become a problem. A job's takes ten minutes.
	foundWithin = 15 * time.Minute
	// goneWithin is how long a problem may outlast its part's recovery.
	goneWithin = 5 * time.Minute
)

// problemLog says once that a problem began and once that it ended. What a part has said already is a debug line.
type problemLog struct {
	log      *slog.Logger
	history  *logHistory
	database string

	open map[problemKey]loggedProblem
	gone map[string]time.Time // by code: earlier lines were about an earlier incident
}

// loggedProblem is what the log has about an open problem.
type loggedProblem struct {
	level  slog.Level // the highest so far
	byPart bool
}

// update takes the open problems, and logs those that have come or gone.
func (l *problemLog) update(ctx context.Context, problems []problem.Case) {
	if l.open == nil {
		l.open = map[problemKey]loggedProblem{}
		l.gone = map[string]time.Time{}
	}
	keys := map[problemKey]bool{}
	codes := map[string]bool{} // that need no line about their end
	for _, p := range problems {
		key := problemKey{code: p.Code, lane: p.Lane, meter: p.Meter}
		keys[key] = true
		codes[p.Code] = true
		l.logFound(ctx, key, p)
	}
	for key, logged := range l.open {
		if keys[key] {
			continue
		}
		delete(l.open, key)
		if !codes[key.code] {
			codes[key.code] = true
			l.logGone(ctx, key.code, logged)
		}
	}
}

func (l *problemLog) logFound(ctx context.Context, key problemKey, p problem.Case) {
	level := slog.LevelWarn
	if !p.Needy() {
		level = slog.LevelInfo
	}
	began, ended := l.history.lines(l.database, p.Code)
	logSaysOver := ended.After(began) && time.Since(ended) > goneWithin
	logged, known := l.open[key]
	switch {
	case logged.byPart && logSaysOver: // it goes on after all, perhaps on another relay
	case logged.byPart, known && level <= logged.level:
		return
	}
	byPart := began.After(l.gone[p.Code]) && time.Since(began) < foundWithin && !logSaysOver
	l.open[key] = loggedProblem{level: level, byPart: byPart}
	if byPart {
		level = slog.LevelDebug
	}
	l.log.Log(ctx, level, "problem found", "code", p.Code, "severity", p.Severity, "doctor", p.Verdict(),
		"what", p.Text, "fix", p.More())
}

func (l *problemLog) logGone(ctx context.Context, code string, logged loggedProblem) {
	level := slog.LevelInfo
	if began, ended := l.history.lines(l.database, code); logged.byPart && ended.After(began) {
		level = slog.LevelDebug
	}
	l.gone[code] = time.Now()
	l.log.Log(ctx, level, "problem gone", "code", code)
}

// problemKey tells a problem from others. Its text may change, as with an age or a count.
type problemKey struct{ code, lane, meter string }
