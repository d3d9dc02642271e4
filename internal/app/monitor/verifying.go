package monitor

import (
	"errors"
	"strings"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// Verifying is how a relay gets on with comparing a lane's items with the provider's sums.
type Verifying struct {
	// Required reports that a setting asks for it. Otherwise it is on by default.
	Required bool `json:"required,omitempty"`
	// Error is why the latest round failed, or "". Denied reports that the key or the role lacks a permission.
	Error  string `json:"error,omitempty"`
	Denied bool   `json:"denied,omitempty"`
}

// VerifyingAfter returns the state after a round that ended with err.
func VerifyingAfter(err error, required bool) *Verifying {
	v := &Verifying{Required: required, Denied: errors.Is(err, reconcile.ErrDenied) || pgerr.Missing(err)}
	if err != nil {
		v.Error = strings.ReplaceAll(err.Error(), "\n", "; ") // errors.Join makes lines
	}
	return v
}
