package kit

import (
	"io"
	"log/slog"
	"net/http"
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
		h = adviser{h, c}
	}
	return slog.New(h)
}

// Log returns the logger for the settings in effect. Before they are loaded, it returns one that writes text.
func (a *App) Log() *slog.Logger {
	if known := a.logs.Load(); known != nil {
		return known
	}
	return a.Logger(&config.Config{})
}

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
