package stripe

import (
	"context"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// rotation decides whether a new key may replace the lane's while weir runs: only if it reaches the same account.
// Otherwise usage would be billed elsewhere. All calls wait for the decision, since each needs a key.
type rotation struct {
	exporter *Exporter
	client   api.Config

	mu    sync.Mutex
	asked Key   // the key that Stripe was asked about last
	found error // why it can't be used, or nil
	at    time.Time
}

// askAgain is how long a refusal of a key holds: the file with it is read every second.
const askAgain = time.Minute

func (r *rotation) admit(key Key) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case key == r.client.Key:
		return nil
	case key == r.asked && (r.found == nil || time.Since(r.at) < askAgain):
		return r.found
	}
	client := r.client
	client.Key, client.CurrentKey = key, nil
	r.found = r.exporter.account.Same(context.Background(), api.New(client)) // bounded by the lane's timeout
	r.asked, r.at = key, time.Now()
	return r.found
}
