// Package crash starts the goroutines of a running relay. A panic ends the process, as usual in Go: leases run out, and
// the next relay continues. But the panic is reported as one record of slog.Default. Go itself would write several
// lines to standard error, which log collectors can't parse as JSON and from which no secrets are removed.
//
// Go still reports some errors itself, on standard error: those after which it runs no more code of the program
// (concurrent map writes, or exhausted memory or stack), and a panic in a library's goroutine that calls nothing of
// weir's. debug.SetCrashOutput could only copy them, not redirect them.
package crash

import (
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"
)

// Group is a sync.WaitGroup for these goroutines. The zero value is ready.
type Group struct{ wait sync.WaitGroup }

// Go calls f in a goroutine of the group.
func (g *Group) Go(f func()) {
	g.wait.Go(func() {
		defer End()
		f()
	})
}

// Wait waits for all of them.
func (g *Group) Wait() { g.wait.Wait() }

// Go calls f in a goroutine that nobody waits for.
func Go(f func()) {
	go func() {
		defer End()
		f()
	}()
}

// End ends the process if its caller panics. Defer it in functions that libraries call from their own goroutines.
func End() {
	if cause := recover(); cause != nil {
		Tell(slog.Default(), cause)
		os.Exit(1)
	}
}

// Tell logs a recovered panic. Call it from the deferred function that recovered.
func Tell(log *slog.Logger, cause any) {
	log.Error("weir has panicked: please report it", "panic", fmt.Sprint(cause), "stack", string(debug.Stack()))
}
