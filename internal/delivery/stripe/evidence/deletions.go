package evidence

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"sync"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// deletions remembers what Stripe has said about the customers that it refuses.
type deletions struct {
	sync.Mutex
	at    map[string]time.Time // by when each was deleted
	asked map[string]inquiry   // the others
}

// inquiry is when Stripe was asked about a customer who didn't seem deleted. The pauses double, since only an event
// that is listed late can change the answer.
type inquiry struct{ first, next time.Time }

// Deleted tells package reconcile which of some customers are deleted, and by when. Stripe refuses them as it does ids
// that never existed, so only their event or the customer itself tells. It calls spend before each request.
func (r *Records) Deleted(ctx context.Context, customers []string, now time.Time, spend func() error,
) (map[string]time.Time, error) {
	d := &r.deletions
	d.Lock()
	defer d.Unlock()
	if d.at == nil {
		d.at = map[string]time.Time{}
		d.asked = map[string]inquiry{}
	}
	list := sync.OnceValue(func() error { return r.listDeletions(ctx, spend) })
	found := map[string]time.Time{}
	var failed error
	for _, id := range customers {
		if failed == nil && d.at[id].IsZero() && !d.asked[id].next.After(now) {
			failed = r.inquire(ctx, id, now, list, spend)
		}
		if at, deleted := d.at[id]; deleted {
			found[id] = at
		}
	}
	return found, failed
}

// inquire looks for a customer in the list of deletions, and else reads it. The key may lack either permission.
func (r *Records) inquire(ctx context.Context, id string, now time.Time, list, spend func() error) error {
	d := &r.deletions
	if err := list(); err != nil || !d.at[id].IsZero() {
		return err
	}
	if err := spend(); err != nil {
		return err
	}
	var customer sdk.Customer
	err := r.Fetch(ctx, "read customer", sdk.FormatURLPath("/v1/customers/%s", id), nil, &customer)
	switch {
	case err == nil && customer.Deleted:
		d.at[id] = now
	case err == nil, api.Unknown(err), api.Refused(err, http.StatusForbidden):
		first := cmp.Or(d.asked[id].first, now)
		d.asked[id] = inquiry{first: first, next: now.Add(now.Sub(first))}
	default:
		return err
	}
	return nil
}

// deletionJSON is an event customer.deleted.
type deletionJSON struct {
	ID      string `json:"id"`
	Created int64  `json:"created"`
	Data    struct {
		Object struct {
			ID string `json:"id"`
		} `json:"object"`
	} `json:"data"`
}

func (r *Records) listDeletions(ctx context.Context, spend func() error) error {
	for after := ""; ; {
		if err := spend(); err != nil {
			return err
		}
		list, err := Page[deletionJSON](ctx, r, "/v1/events", url.Values{"type": {"customer.deleted"}}, after)
		if api.Refused(err, http.StatusForbidden) {
			return nil
		}
		for _, e := range list.Data {
			r.deletions.at[e.Data.Object.ID] = time.Unix(e.Created+1, 0).UTC()
			after = e.ID
		}
		if err != nil || !list.HasMore {
			return err
		}
	}
}
