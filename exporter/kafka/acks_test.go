package kafka

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// With the leader's word alone, an accepted item could be lost with that leader.
func TestAllReplicasAreAsked(t *testing.T) {
	c := newFake(t)
	var acks atomic.Int32
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		acks.Store(int32(r.(*kmsg.ProduceRequest).Acks))
		return nil, nil, false
	})
	item := newItem(`{}`)
	deliver(t, connect(t, c.settings()), item)
	c.arrived(t, item, 1)
	if got := acks.Load(); got != -1 {
		t.Errorf("acks is %d, want -1: all in-sync replicas", got)
	}
}
