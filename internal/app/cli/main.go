// Package cli implements weir's commands: it reads flags, and prints text or JSON.
package cli

import (
	"context"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/otlp"
	"github.com/weir-relay/weir/internal/base/crash"
)

// Main runs weir with the process's arguments and returns its exit code. Lanes can be of weir's own types, and of these.
func Main(types ...exporter.Type) int { return process(os.Stderr, types...) }

// process calls run with the process's signals, environment and standard loggers. Nothing else touches these.
func process(stderr io.Writer, types ...exporter.Type) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	a := newApp(os.Stdin, os.Stdout, stderr, os.Environ())
	a.types = append(a.types, types...)
	slog.SetDefault(slog.New(current{a}))
	log.SetFlags(0)
	log.SetOutput(foreign{a})
	otlp.LogTo(slog.Default())
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, syscall.SIGQUIT)
	crash.Go(func() {
		<-quit
		a.dump()
		os.Exit(exitFailed)
	})
	return a.run(ctx, os.Args[1:])
}
