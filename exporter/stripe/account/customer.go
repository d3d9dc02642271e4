package account

import (
	"context"
	"net/http"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/exporter/stripe/internal/api"
)

// HasCustomer reports whether the customer exists and isn't deleted. It fails if the key may not read customers, which
// sending doesn't need.
func (a *Account) HasCustomer(ctx context.Context, id string) (bool, error) {
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	params := &sdk.CustomerRetrieveParams{}
	a.api.SetAccount(params)
	customer, err := a.api.V1Customers.Retrieve(ctx, id, params)
	if err == nil {
		return !customer.Deleted, nil
	}
	err = api.ReadError("read customer", err)
	if api.Refused(err, http.StatusNotFound) {
		return false, nil
	}
	return false, err
}
