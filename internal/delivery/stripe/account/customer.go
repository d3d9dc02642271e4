package account

import (
	"context"
	"net/http"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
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

// CreateCustomer creates a customer for a test, and returns its id and the time of its creation by Stripe's clock. The
// name is the request's Idempotency-Key, so a repeated call creates nothing.
func (a *Account) CreateCustomer(ctx context.Context, name string) (id string, created time.Time, err error) {
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	params := &sdk.CustomerCreateParams{Name: &name}
	params.SetIdempotencyKey(name)
	a.api.SetAccount(params)
	made, err := a.api.V1Customers.Create(ctx, params)
	if err != nil {
		return "", time.Time{}, api.ReadError("create customer", err)
	}
	return made.ID, time.Unix(made.Created, 0), nil
}

// DeleteCustomer deletes a customer that CreateCustomer has created. One that is gone already is no error.
func (a *Account) DeleteCustomer(ctx context.Context, id string) error {
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	params := &sdk.CustomerDeleteParams{}
	a.api.SetAccount(params)
	_, err := a.api.V1Customers.Delete(ctx, id, params)
	err = api.ReadError("delete customer "+id, err)
	if api.Refused(err, http.StatusNotFound) {
		return nil
	}
	return err
}
