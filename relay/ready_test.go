package relay

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A load balancer must send nothing new to a relay that only waits for its last calls.
func TestStoppingRelayIsNotReady(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	release, blocked := blocking(p)
	r := start(t, db.URL(), p, nil)
	enqueue(t, db.Pool(), "", 1)
	pgtest.Eventually(t, patience, func() bool { return blocked.Load() == 1 && r.Ready() == nil })
	stopped := make(chan error, 1)
	go func() { stopped <- r.stop() }()
	pgtest.Eventually(t, patience, func() bool { return r.Ready() != nil })
	close(release)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}
