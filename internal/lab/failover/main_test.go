//go:build linux

// Package failover runs two relays with the README's settings while Postgres changes its primary, or a relay vanishes.
// It has only tests.
package failover

import (
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// Each trouble ends by itself in time, and afterwards Stripe bills exactly what was used.
func TestTroubleEndsByItself(t *testing.T) {
	pgtest.Long(t)
	program := build(t)
	stories := []struct {
		name   string
		pooled bool
		play   func(*scene)
	}{
		{"switchover", false, switchover},
		{"switchover_pooled", true, switchover},
		{"sales_during_switchover", false, salesDuringSwitchover},
		{"read_only_for_a_while", false, readOnlyForAWhile},
		{"hang", false, hang},
		{"hang_pooled", true, hang},
		{"half_a_batch", false, halfABatch},
		{"half_a_batch_pooled", true, halfABatch},
		{"half_a_batch_with_a_role", false, halfABatchWithARole},
		{"frozen_on_a_socket", false, frozenOnASocket},
		{"locked_outbox", false, lockedOutbox},
		{"outbox_locked_for_readers", false, outboxLockedForReaders},
	}
	var all sync.WaitGroup // they mostly wait, and t.Parallel would run only as many as there are cores
	for _, story := range stories {
		all.Go(func() {
			t.Run(story.name, func(t *testing.T) {
				s := newScene(t, program, story.pooled)
				story.play(s)
				s.awaitExactBill()
			})
		})
	}
	all.Wait()
}

// build compiles weir, and returns its path.
func build(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "weir")
	compile := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", program, "../../../cmd/weir")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("build weir: %v\n%s", err, out)
	}
	return program
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
