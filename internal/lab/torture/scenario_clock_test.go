package torture

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// The server's clock is set forward by an hour while items are on their way, and back while none are: what waits
// for a time that was read off a clock set back has to wait for that time.
func TestScenarioClock(t *testing.T) {
	slow(t)
	program := build(t)
	serverClock := fakeClock(t)
	a := open(t, Options{Program: program, Dir: t.TempDir()})
	p := plain(0, 2)
	p.Horizon = 20 * time.Hour
	enact(t, a, p, func(ctx context.Context, w *world) error {
		w.stepped = true
		for _, offset := range []time.Duration{time.Hour, 0, -time.Hour, 2 * time.Hour} {
			for range 100 {
				if _, err := w.enqueueOne(ctx, w.aim()); err != nil {
					return err
				}
			}
			if offset <= 0 {
				if err := poll(ctx, func() bool { return w.openItems(ctx) == 0 }); err != nil {
					return err
				}
			}
			if err := serverClock.Jump(time.Now().Add(offset)); err != nil {
				return err
			}
			var now time.Time
			if err := w.db().QueryRow(ctx, `SELECT clock_timestamp()`).Scan(&now); err != nil {
				return err
			}
			w.journal.note("the server's clock is set to %s: it says %s", offset, clock(now))
		}
		for range 100 {
			if _, err := w.enqueueOne(ctx, w.aim()); err != nil {
				return err
			}
		}
		return nil
	})
}

// openItems counts the open items; -1 where they can't be counted.
func (w *world) openItems(ctx context.Context) int {
	n := -1
	_ = w.db().QueryRow(ctx, `SELECT count(*) FROM weir.deliveries WHERE open`).Scan(&n)
	return n
}

// fakeClock gives the servers that this test starts a clock of their own.
func fakeClock(t *testing.T) *stage.Clock {
	t.Helper()
	file := filepath.Join(t.TempDir(), "clock")
	// The server's account has to read it.
	for _, dir := range []string{filepath.Dir(file), filepath.Dir(filepath.Dir(file))} {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	serverClock := &stage.Clock{File: file}
	env, err := serverClock.Environment()
	if errors.Is(err, stage.ErrNoClock) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	return serverClock
}
