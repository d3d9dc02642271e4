package api

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// RefusedError means that Stripe refused a request that only reads. Test with errors.As.
type RefusedError struct {
	Status int    // HTTP; 401 and 403 refuse the key
	Detail string // Stripe's message, without secrets
}

func (err *RefusedError) Error() string {
	hint := ""
	if err.Credentials() {
		hint = ": check the key and its permissions"
	}
	return fmt.Sprintf("stripe: HTTP %d: %s%s", err.Status, err.Detail, hint)
}

// RateLimited reports whether the request came too soon after others.
func (err *RefusedError) RateLimited() bool { return err.Status == http.StatusTooManyRequests }

// Credentials reports whether Stripe refused the key.
func (err *RefusedError) Credentials() bool {
	return err.Status == http.StatusUnauthorized || err.Status == http.StatusForbidden
}

// ReadError wraps an error of a read: a *RefusedError if Stripe responded. The SDK's own text would be the whole
// response as JSON. It returns nil for nil.
func ReadError(step string, err error) error {
	if err == nil {
		return nil
	}
	if refusal, ok := errors.AsType[*sdk.Error](err); ok {
		return fmt.Errorf("%s: %w", step, &RefusedError{refusal.HTTPStatusCode, sanitize.Detail(refusal.Msg)})
	}
	return &unreachableError{step, err}
}

// unreachableError is a read without a response. It keeps its cause for errors.Is, and its text free of keys.
type unreachableError struct {
	step  string
	cause error
}

func (err *unreachableError) Error() string {
	return fmt.Sprintf("stripe: %s: %s: is the URL reachable from here?", err.step, sanitize.Detail(err.cause.Error()))
}

func (err *unreachableError) Unwrap() error { return err.cause }

// Refused reports whether Stripe has refused a read with one of the statuses.
func Refused(err error, statuses ...int) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && slices.Contains(statuses, refused.Status)
}

// Unknown reports whether Stripe doesn't know an object that a read names, in its path or its query.
func Unknown(err error) bool { return Refused(err, http.StatusBadRequest, http.StatusNotFound) }
