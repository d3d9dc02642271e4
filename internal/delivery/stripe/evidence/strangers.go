package evidence

import (
	"context"
	"net/http"
	"strings"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// NeverHad tells package reconcile whether the account has never had a customer. Stripe goes on returning a deleted
// one. It makes one request, and returns lane.ErrDenied, wrapped, if the key may not read customers.
func (r *Records) NeverHad(ctx context.Context, customer string) (bool, error) {
	if strings.HasPrefix(customer, "acct_") { // an Account may get usage, and is no Customer
		return false, nil
	}
	err := r.Fetch(ctx, "read customer", sdk.FormatURLPath("/v1/customers/%s", customer), nil, &sdk.Customer{})
	if api.Refused(err, http.StatusNotFound) {
		return true, nil
	}
	return false, denied(err)
}

// AccountID tells package reconcile whose records these are. It makes at most one request, and returns
// lane.ErrDenied, wrapped, if the key may not read its account and the settings name none.
func (r *Records) AccountID(ctx context.Context) (string, error) {
	if owner := r.account.Owner(); owner != "" {
		return owner, nil
	}
	var account sdk.Account
	err := r.Fetch(ctx, "read account", "/v1/account", nil, &account)
	return account.ID, denied(err)
}
