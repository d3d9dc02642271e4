package stripe

import (
	"context"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// rotation decides whether a new API key may replace the lane's key while weir runs. It may only if it belongs to the
// same account; otherwise usage would be billed in another account. All calls wait for the decision, since each needs a
// key.
type rotation struct {
	exporter *Exporter
	client   api.Config

	mu    sync.Mutex
	asked Key   // the key that Stripe was asked about last
	found error // why it can't be used, or nil
	at    time.Time
}

// keyRefusalLasts is how long the refusal of a new key is cached. The key's file is read every second, and Stripe
// shouldn't be asked that often.
const keyRefusalLasts = time.Minute

func (r *rotation) admit(key Key) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case key == r.client.Key:
		return nil
	case key == r.asked && (r.found == nil || time.Since(r.at) < keyRefusalLasts):
		return r.found
	}
	client := r.client
	client.Key, client.CurrentKey = key, nil
	r.found = r.exporter.account.Same(context.Background(), api.New(client)) // bounded by the lane's timeout
	r.asked, r.at = key, time.Now()
	return r.found
}
