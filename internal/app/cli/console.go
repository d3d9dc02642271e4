package cli

import (
	"context"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/redact"
)

// console writes to standard error, without secrets. If log.format is json, it writes each line as a log record, so that
// all output parses, whoever wrote it.
type console struct {
	lines *redact.Writer

	mu      sync.Mutex
	records *slog.Logger // nil: text
	partial string
}

func (c *console) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.records == nil {
		return c.lines.Write(p)
	}
	text := c.partial + string(p)
	end := strings.LastIndexByte(text, '\n') + 1
	c.partial = text[end:]
	c.record(text[:end])
	return len(p), nil
}

// record logs each line that isn't empty. The caller holds mu.
func (c *console) record(text string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			c.records.Info(line)
		}
	}
}

// as makes the console write lines as records.
func (c *console) as(records *slog.Logger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.records = records
}

// structured reports whether lines are written as records.
func (c *console) structured() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records != nil
}

// flush writes what doesn't end with a newline.
func (c *console) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.records != nil {
		c.record(c.partial)
		c.partial = ""
	}
	c.lines.Flush() //nolint:errcheck // there is nowhere to report it
}

// logger returns a logger to standard error, with log.level and log.format.
func (a *app) logger(c *config.Config) *slog.Logger {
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
		h = adviser{h, c}
	}
	return slog.New(h)
}

// log returns the logger for the settings in effect. Before they are loaded, it returns one that writes text.
func (a *app) log() *slog.Logger {
	if known := a.logs.Load(); known != nil {
		return known
	}
	return a.logger(&config.Config{})
}

// foreign receives what libraries write to the standard log package. It removes quotations: net/http, for one, quotes
// unexpected responses.
type foreign struct{ a *app }

func (f foreign) Write(p []byte) (int, error) {
	f.a.log().Warn(redact.Quotations(strings.TrimSpace(string(p))), "by", "a library")
	return len(p), nil
}

// dump logs the stacks of all goroutines, which the runtime would write to standard error.
func (a *app) dump() {
	stacks := make([]byte, 1<<20)
	a.log().Error("ended by SIGQUIT", "goroutines", string(stacks[:runtime.Stack(stacks, true)]))
}

// withoutSecrets removes secrets from a listener's responses. Metrics have none, and may be compressed.
func (a *app) withoutSecrets(next http.Handler) http.Handler {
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

// current is a handler for slog's default logger that follows the settings in effect.
type current struct{ a *app }

func (c current) Enabled(ctx context.Context, level slog.Level) bool {
	return c.a.log().Enabled(ctx, level)
}
func (c current) Handle(ctx context.Context, r slog.Record) error {
	return c.a.log().Handler().Handle(ctx, r)
}
func (c current) WithAttrs(attrs []slog.Attr) slog.Handler {
	return c.a.log().Handler().WithAttrs(attrs)
}
func (c current) WithGroup(name string) slog.Handler { return c.a.log().Handler().WithGroup(name) }
