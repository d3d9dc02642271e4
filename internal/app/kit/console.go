package kit

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/logtap"
	"github.com/weir-relay/weir/internal/base/redact"
)

// console writes to standard error, without secrets. If log.format is json, it writes each line as a log record, so that
// all output parses, whoever wrote it.
type console struct {
	lines   *redact.Writer
	records atomic.Pointer[slog.Logger] // nil: text
}

// Write expects whole lines.
func (c *console) Write(p []byte) (int, error) {
	records := c.records.Load()
	if records == nil {
		return c.lines.Write(p)
	}
	for line := range strings.Lines(string(p)) {
		if line = strings.TrimSpace(line); line != "" {
			records.Info(line)
		}
	}
	return len(p), nil
}

// Logger returns a logger to standard error, with log.level and log.format.
func (a *App) Logger(c *config.Config) *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.Log.Level)); err != nil {
		level = slog.LevelInfo // config has checked it
	}
	options := &slog.HandlerOptions{Level: level}
	var h slog.Handler = slog.NewTextHandler(a.console.lines, options)
	if c.Log.Format == "json" {
		h = slog.NewJSONHandler(a.console.lines, options)
	}
	if c.Labels() != nil {
		return logtap.Logger(h, adviseLog(c))
	}
	return slog.New(h)
}

// Log returns the logger for the settings in effect. Before they are loaded, it returns one that writes text.
func (a *App) Log() *slog.Logger { return a.logs.Load() }

// WithoutSecrets removes secrets from a listener's responses. Metrics have none, and may be compressed.
func (a *App) WithoutSecrets(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/metrics" {
			next.ServeHTTP(w, r)
			return
		}
		body := a.secrets.DataWriter(w)
		next.ServeHTTP(&answerWriter{w, body}, r)
		body.Flush() //nolint:errcheck // the client has gone
	})
}

type answerWriter struct {
	http.ResponseWriter
	body *redact.Writer
}

func (w *answerWriter) Write(p []byte) (int, error) { return w.body.Write(p) }

// Unwrap lets http.ResponseController set deadlines.
func (w *answerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Through puts a writer between the log and standard error.
func (a *App) Through(wrap func(io.Writer) io.Writer) { a.console.lines.Through(wrap) }
