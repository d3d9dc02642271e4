package exportertest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// These tests check what an exporter reports if calls fail, hang or are cancelled.

// late is how much longer than its context a call may take, on a busy machine.
const late = 5 * time.Second

// unsure reports an outcome that claims to know what became of an item, though nobody can.
func unsure(t *testing.T, o exporter.Outcome) {
	t.Helper()
	if o.Kind != exporter.Retry && o.Kind != exporter.Uncertain || o.Cost == machine.Unsent {
		t.Errorf("got %+v, want a retry that isn't Unsent, or uncertain: the item may have arrived", o)
	}
}

func unsent(t *testing.T, o exporter.Outcome) {
	t.Helper()
	if o.Kind != exporter.Retry || o.Cost != machine.Unsent {
		t.Errorf("got %+v, want a retry that is Unsent: nothing has left", o)
	}
}

func unreachable(t *testing.T, r *rig) {
	r.proxy.Close()
	items := r.items(1)
	o := r.deliver(t.Context(), t, items...)[0]
	unsent(t, o)
	if o.Health != exporter.Unreachable {
		t.Errorf("got health %d, want Unreachable: the lane's breaker counts it", o.Health)
	}
	r.reopen(t)
	r.accept(t, items...)
	r.expect(t, 1, items...)
}

func slow(t *testing.T, r *rig) {
	r.proxy.Put(proxy.Harm{Delay: 20 * time.Millisecond}, proxy.ToServer, proxy.ToClient)
	items := r.items(min(10, r.limits.Batch))
	r.accept(t, items...)
	r.expect(t, 1, items...)
}

// mode is what the proxy does to one direction.
type mode struct {
	harm      proxy.Harm
	direction proxy.Direction
}

var (
	swallow    = mode{proxy.Harm{Swallow: true}, proxy.ToServer}
	cutRequest = mode{proxy.Harm{Tear: true}, proxy.ToServer}
	loseAnswer = mode{proxy.Harm{Drop: true}, proxy.ToClient}
)

// during makes a call whose context has a deadline or is cancelled, while the proxy is in mode m.
func (r *rig) during(t *testing.T, m mode, deadline time.Duration, end func(cancel func())) (machine.Item, exporter.Outcome) {
	t.Helper()
	r.accept(t, r.items(1)...) // connects
	off := r.proxy.Put(m.harm, m.direction)
	select {
	case <-r.sent:
	default:
	}
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	if end != nil {
		go end(cancel)
	}
	item := r.items(1)[0]
	o := r.deliver(ctx, t, item)[0]
	if ends, _ := ctx.Deadline(); time.Since(ends) > late {
		t.Errorf("Deliver returned %v after its context's deadline", time.Since(ends))
	}
	r.proxy.Reset()
	off()
	return item, o
}

func silent(t *testing.T, r *rig) {
	item, o := r.during(t, swallow, 300*time.Millisecond, nil)
	unsure(t, o)
	r.accept(t, again(item, o))
	r.expect(t, 1, item)
}

func lost(t *testing.T, r *rig) {
	item, o := r.during(t, loseAnswer, 3*time.Second, nil)
	unsure(t, o)
	if n := r.Arrived(item.Identifier()); n > 1 {
		t.Errorf("arrived %d times in one attempt: only the relay repeats an item", n)
	}
	r.accept(t, again(item, o))
	r.expect(t, 2, item)
}

func cut(t *testing.T, r *rig) {
	item, o := r.during(t, cutRequest, 3*time.Second, nil)
	unsure(t, o)
	r.accept(t, again(item, o))
	r.expect(t, 1, item)
}

func cancelledBefore(t *testing.T, r *rig) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	items := r.items(min(2, r.limits.Batch))
	start := time.Now()
	for _, o := range r.deliver(ctx, t, items...) {
		unsent(t, o)
	}
	if took := time.Since(start); took > late {
		t.Errorf("took %v", took)
	}
	r.absent(t, items...)
}

func cancelledDuring(t *testing.T, r *rig) {
	var cancelled time.Time
	var mu sync.Mutex
	item, o := r.during(t, swallow, r.limits.Timeout, func(cancel func()) {
		select {
		case <-r.sent:
		case <-t.Context().Done():
		}
		mu.Lock()
		cancelled = time.Now()
		mu.Unlock()
		cancel()
	})
	mu.Lock()
	defer mu.Unlock()
	if took := time.Since(cancelled); took > late {
		t.Errorf("Deliver returned %v after it was cancelled", took)
	}
	unsure(t, o)
	r.accept(t, again(item, o))
	r.expect(t, 1, item)
}

// restarted restarts the destination while items are on their way.
func restarted(t *testing.T, r *rig) {
	const workers, each = 4, 50
	var all []machine.Item
	var working sync.WaitGroup
	half := make(chan struct{}, workers)
	for range workers {
		items := r.items(each)
		all = append(all, items...)
		working.Go(func() {
			r.accept(t, items[:each/2]...)
			half <- struct{}{}
			for _, item := range items[each/2:] {
				r.accept(t, item)
			}
		})
	}
	<-half
	if r.Restart != nil {
		r.Restart(t)
	} else {
		r.proxy.Close()
		r.reopen(t)
	}
	working.Wait()
	r.expect(t, 1000, all...)
}

// closed times out and closes the exporter: what it was about to send must not arrive later.
func closed(t *testing.T, r *rig) {
	item, o := r.during(t, swallow, 300*time.Millisecond, nil)
	unsure(t, o)
	r.close(t)
	r.export = r.New(t, r.proxy.Address())
	r.absent(t, item)
}
