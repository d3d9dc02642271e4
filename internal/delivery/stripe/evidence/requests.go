package evidence

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Fetch makes a GET request. If a page of a list is too large, it asks for a smaller one.
func (r *Records) Fetch(ctx context.Context, step, path string, query url.Values, into sdk.LastResponseSetter) error {
	bounded, cancel := r.api.Bound(ctx)
	defer cancel()
	observed, call := api.Observe(bounded)
	params := &sdk.Params{Context: observed}
	r.api.SetAccount(params)
	service := r.api.V1Invoices
	err := service.B.CallRaw(http.MethodGet, path, service.Key, []byte(query.Encode()), params, into)
	switch limit, _ := strconv.Atoi(query.Get("limit")); {
	case err == nil:
		return nil
	case !call.Cut:
		return api.ReadError(step, err)
	case limit < 10:
		return fmt.Errorf("stripe: %s: the response is too large", step)
	default:
		query.Set("limit", strconv.Itoa(limit/10))
		return r.Fetch(ctx, step, path, query, into)
	}
}

// CheckMode refuses an object of the other mode than the key's.
func (r *Records) CheckMode(object string, live bool) error {
	if live == (r.account.Mode() == payload.Live) {
		return nil
	}
	return fmt.Errorf("stripe: %s has livemode %t, but the API key is for %s mode: check the lane's setting stripe.url, "+
		"which may point to a proxy or a sandbox", object, live, r.Mode())
}

// QueryTime returns a time for a query.
func QueryTime(t time.Time) string { return strconv.FormatInt(max(t.Unix(), 0), 10) }

// PageAfter makes a query ask for the 100 objects after an id, or for "" the first ones.
func PageAfter(id string, query url.Values) url.Values {
	query.Set("limit", "100")
	if id != "" {
		query.Set("starting_after", id)
	}
	return query
}

// List is a page of a list.
type List[T any] struct {
	sdk.APIResource
	Data    []T  `json:"data"`
	HasMore bool `json:"has_more"`
}

// Page reads 100 objects of a list.
func Page[T any](ctx context.Context, r *Records, path string, query url.Values, after string) (list List[T], err error) {
	err = r.Fetch(ctx, "read "+path, path, PageAfter(after, query), &list)
	list.HasMore = list.HasMore && len(list.Data) > 0
	return list, err
}
