package torture

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// webhookPath is where the provider's server takes webhooks.
const webhookPath = "/webhook"

// receiver is the destination on a bad day. It takes webhooks itself, and passes other requests to the Stripe sandbox. A
// behaviour stands in front of both.
type receiver struct {
	sandbox http.Handler

	mu        sync.Mutex
	behaviour behaviour      // nil while all is well
	taken     map[string]int // how often each identifier has been worked on to the end
}

// request is what a behaviour knows of a request.
type request struct {
	identifiers []string  // of its items: several in a batch
	connected   time.Time // when its connection was opened
	refuse      func(status int, retryAfter string)
	forbid      func() // responds with Stripe's 403
	serve       func() // responds as if all was well
}

type connectedKey struct{}

// noteConnection is the server's ConnContext.
func noteConnection(ctx context.Context, _ net.Conn) context.Context {
	return context.WithValue(ctx, connectedKey{}, time.Now())
}

// behaviour decides when a request is served, or refuses it.
type behaviour func(request)

// behave makes the receiver behave in a way, until the returned function is called.
func (rc *receiver) behave(b behaviour) (recovers func()) {
	set := func(b behaviour) {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		rc.behaviour = b
	}
	set(b)
	return func() { set(nil) }
}

// handle handles a request with the identifiers of its items.
func (rc *receiver) handle(w http.ResponseWriter, r *http.Request, identifiers []string) {
	req := request{identifiers: identifiers}
	req.refuse = func(status int, retryAfter string) {
		if retryAfter != "" {
			w.Header().Set("Retry-After", retryAfter)
		}
		w.WriteHeader(status)
	}
	req.forbid = func() { forbid(w) }
	req.connected, _ = r.Context().Value(connectedKey{}).(time.Time)
	req.serve = func() {
		rc.mu.Lock()
		for _, id := range identifiers {
			rc.taken[id]++
		}
		rc.mu.Unlock()
		if r.URL.Path == webhookPath {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		rc.sandbox.ServeHTTP(w, r.WithContext(context.WithoutCancel(r.Context())))
	}

	rc.mu.Lock()
	b := rc.behaviour
	rc.mu.Unlock()
	if b == nil {
		req.serve()
		return
	}
	b(req)
}

// timesTaken returns how often the receiver has done the work for an item.
func (rc *receiver) timesTaken(identifier string) int {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.taken[identifier]
}

// Workers describe a receiver that can't take everything at once.
type Workers struct {
	Count int
	Each  time.Duration // how long one needs for an item
	Items int           // how many come at once
}

// ownTime returns how long the workers need for all items if none of them is ever idle.
func (k Workers) ownTime() time.Duration {
	return time.Duration(k.Items) * k.Each / time.Duration(k.Count)
}

// behaviour returns a receiver with these workers. While all are busy, it refuses an item with whenFull, or queues it if
// that is nil. As in most servers, a queued item is worked on even if its caller has given up.
func (k Workers) behaviour(ctx context.Context, whenFull func(request)) behaviour {
	busy := make(chan struct{}, k.Count)
	return func(r request) {
		if len(r.identifiers) == 0 {
			r.serve()
			return
		}
		select {
		case busy <- struct{}{}:
		default:
			if whenFull != nil {
				whenFull(r)
				return
			}
			busy <- struct{}{}
		}
		_ = wait.For(ctx, k.Each) // the queue empties at once when the run ends
		<-busy
		r.serve()
	}
}
