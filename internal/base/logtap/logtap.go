// Package logtap passes the lines of a log through a function, which may change, note or hold them.
package logtap

import (
	"context"
	"log/slog"
)

// Func gets a line that is meant for to. database is the logger's attribute of that name, or "".
type Func func(ctx context.Context, to slog.Handler, database string, line slog.Record) error

// Logger returns a logger whose lines go through tap.
func Logger(to slog.Handler, tap Func) *slog.Logger { return slog.New(handler{Handler: to, tap: tap}) }

type handler struct {
	slog.Handler
	tap      Func
	database string
}

func (h handler) Handle(ctx context.Context, line slog.Record) error {
	return h.tap(ctx, h.Handler, h.database, line)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == "database" {
			h.database = a.Value.String()
		}
	}
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

func (h handler) WithGroup(name string) slog.Handler {
	h.Handler = h.Handler.WithGroup(name)
	return h
}
