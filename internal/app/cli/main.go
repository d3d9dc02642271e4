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
	"github.com/weir-relay/weir/internal/app/destinations"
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
	a := newApp(os.Stdin, os.Stdout, stderr, os.Environ())
	a.Types = append(a.Types, types...)
	useLog(a.Log())
	a.UseLog = useLog
	a.OutliveTerminal = outliveTerminal
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, syscall.SIGQUIT)
	crash.Go(func() {
		<-quit
		dump()
		os.Exit(kit.ExitFailed)
	})
	return a.Execute(ctx, root, os.Args[1:])
}

// newApp returns the App of one run, which knows all of weir's destinations.
func newApp(stdin io.Reader, stdout, stderr io.Writer, env []string) *kit.App {
	a := kit.New(stdin, stdout, stderr, env)
	a.Types = destinations.Types()
	return a
}

// outliveTerminal implements kit.App.OutliveTerminal.
func outliveTerminal(interrupt func()) {
	signal.Ignore(syscall.SIGPIPE) // it can't interrupt, since a lost connection raises it too
	if signal.Ignored(syscall.SIGHUP) {
		return // nohup has asked to go on
	}
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	crash.Go(func() {
		<-hangup
		interrupt()
	})
}

// foreign receives what libraries write to the standard log package. It removes quotations: net/http, for one, quotes
// unexpected responses.
type foreign struct{}

func (foreign) Write(p []byte) (int, error) {
	slog.Warn(redact.Quotations(strings.TrimSpace(string(p))), "by", "a library")
	return len(p), nil
}

// dump logs the stacks of all goroutines, which the runtime would write to standard error.
func dump() {
	stacks := make([]byte, 1<<20)
	slog.Error("ended by SIGQUIT", "goroutines", string(stacks[:runtime.Stack(stacks, true)]))
}

// useLog sends what libraries log to l.
func useLog(l *slog.Logger) {
	slog.SetDefault(l)
	log.SetFlags(0)
	log.SetOutput(foreign{})
	otlp.LogTo(l)
}
