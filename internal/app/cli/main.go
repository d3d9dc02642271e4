// Package cli is weir's command line. It has the commands that set up and run weir, and mounts those of the features.
package cli

import (
	"context"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/otlp"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/redact"
)

// Main runs weir with the process's arguments and returns its exit code. Lanes can be of weir's own types, and of these.
func Main(types ...exporter.Type) int { return process(os.Stderr, types...) }

// process runs weir with the process's signals, environment and standard loggers. Nothing else touches these.
func process(stderr io.Writer, types ...exporter.Type) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	a := kit.New(os.Stdin, os.Stdout, stderr, os.Environ())
	a.Types = append(a.Types, types...)
	slog.SetDefault(slog.New(current{a}))
	log.SetFlags(0)
	log.SetOutput(foreign{a})
	otlp.LogTo(slog.Default())
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, syscall.SIGQUIT)
	crash.Go(func() {
		<-quit
		dump(a)
		os.Exit(kit.ExitFailed)
	})
	return a.Execute(ctx, root, os.Args[1:])
}

// foreign receives what libraries write to the standard log package. It removes quotations: net/http, for one, quotes
// unexpected responses.
type foreign struct{ a *kit.App }

func (f foreign) Write(p []byte) (int, error) {
	f.a.Log().Warn(redact.Quotations(strings.TrimSpace(string(p))), "by", "a library")
	return len(p), nil
}

// dump logs the stacks of all goroutines, which the runtime would write to standard error.
func dump(a *kit.App) {
	stacks := make([]byte, 1<<20)
	a.Log().Error("ended by SIGQUIT", "goroutines", string(stacks[:runtime.Stack(stacks, true)]))
}

// current is a handler for slog's default logger that follows the settings in effect.
type current struct{ a *kit.App }

func (c current) Enabled(ctx context.Context, level slog.Level) bool {
	return c.a.Log().Enabled(ctx, level)
}
func (c current) Handle(ctx context.Context, r slog.Record) error {
	return c.a.Log().Handler().Handle(ctx, r)
}
func (c current) WithAttrs(attrs []slog.Attr) slog.Handler {
	return c.a.Log().Handler().WithAttrs(attrs)
}
func (c current) WithGroup(name string) slog.Handler { return c.a.Log().Handler().WithGroup(name) }
