package relay

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// progresses waits until check returns no error. It is for work whose duration depends on the machine: it fails only if
// done, which must have an upper bound, doesn't grow within patience.
func progresses(t *testing.T, check func() (done int, err error)) {
	t.Helper()
	for most, finished := 0, false; !finished; {
		pgtest.Eventually(t, patience, func() error {
			done, err := check()
			if finished = err == nil; done > most {
				most, err = done, nil
			}
			return err
		})
	}
}
