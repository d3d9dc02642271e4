// Package script has the control flow that the demo, the benchmarks and the simulations share: steps in turn, steps
// that are repeated, and the undoing of a set-up.
package script

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/wait"
)

// InTurn runs steps until one fails.
func InTurn(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// Repeat calls step in the background, after first and then after each pause, until it fails or ctx ends. stop ends that
// too, and returns the step's error. It lets a step finish, since a cancelled commit would have an unknown outcome.
func Repeat(ctx context.Context, first, pause time.Duration, step func() error) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var running crash.Group
	var err error
	running.Go(func() {
		for next := first; err == nil && wait.For(ctx, next) == nil; next = pause {
			err = step()
		}
	})
	return func() error {
		cancel()
		running.Wait()
		return err
	}
}

// Insist repeats step until it succeeds. It returns the last try's error if ctx ends, or if late was true before that try.
func Insist(ctx context.Context, pause time.Duration, late func() bool, step func() error) error {
	for {
		last := late()
		if err := step(); err == nil || last || wait.For(ctx, pause) != nil {
			return err
		}
	}
}

// Past returns a function that reports whether a time has passed.
func Past(t time.Time) func() bool { return func() bool { return time.Now().After(t) } }

// Cleanup undoes a set-up, however far that has come. The zero value is ready. It isn't safe for concurrent use.
type Cleanup struct{ steps []func() error }

// Defer has Close call undo.
func (c *Cleanup) Defer(undo func() error) { c.steps = append(c.steps, undo) }

// DeferFunc is Defer for what can't fail.
func (c *Cleanup) DeferFunc(undo func()) { c.Defer(func() error { undo(); return nil }) }

// TempDir creates a folder that Close removes.
func (c *Cleanup) TempDir(prefix string) (string, error) {
	dir, err := os.MkdirTemp("", prefix)
	c.Defer(func() error { return os.RemoveAll(dir) })
	return dir, err
}

// Close calls all that was deferred, the last first. A second call does nothing.
func (c *Cleanup) Close() (err error) {
	for _, undo := range slices.Backward(c.steps) {
		err = errors.Join(err, undo())
	}
	c.steps = nil
	return err
}

// CloseIfFailed is for a constructor to defer, with its own error.
func (c *Cleanup) CloseIfFailed(err *error) {
	if *err != nil {
		*err = errors.Join(*err, c.Close())
	}
}
