package replication

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestStreamsThroughAGateway(t *testing.T) {
	r := setUp(t)
	r.config.URL = pgtest.Gateway(t, r.config.URL)
	r.start().streaming()
	r.insert("stripe", "a", 3)
	r.counted()
	reader := r.slot().ActivePID
	r.stop()
	if r.stream.walsender != reader {
		t.Errorf("the stream takes process %d for its own, but %d has read the slot", r.stream.walsender, reader)
	}
}
