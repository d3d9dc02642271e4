package script

import (
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var errStep = errors.New("the step has failed")

// A failed set-up is undone once, the last step first, also if undoing one fails.
func TestCleanup(t *testing.T) {
	var c Cleanup
	dir, err := c.TempDir("weir-script-")
	if err != nil {
		t.Fatal(err)
	}
	var undone []int
	c.DeferFunc(func() { undone = append(undone, 1) })
	c.Defer(func() error { undone = append(undone, 2); return os.ErrClosed })
	if c.CloseIfFailed(&err); undone != nil {
		t.Fatalf("without an error, %v are undone", undone)
	}
	err = errStep
	c.CloseIfFailed(&err)
	if !errors.Is(err, errStep) || !errors.Is(err, os.ErrClosed) || c.Close() != nil || !slices.Equal(undone, []int{2, 1}) {
		t.Errorf("%v are undone, and the error is %v", undone, err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the folder is left: %v", err)
	}
}

// Stopping waits for the step that runs, and returns its error.
func TestRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var steps []time.Duration
		third := make(chan struct{})
		stop := Repeat(t.Context(), time.Second, time.Minute, func() error {
			if steps = append(steps, time.Since(began)); len(steps) < 3 {
				return nil
			}
			close(third)
			time.Sleep(time.Hour)
			return errStep
		})
		<-third
		want := []time.Duration{time.Second, 61 * time.Second, 121 * time.Second}
		if err := stop(); !errors.Is(err, errStep) || !slices.Equal(steps, want) {
			t.Errorf("got steps at %v and %v, want %v", steps, err, want)
		}
	})
}
