package account

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Same returns an error unless another key, with which client makes its calls, reaches the account that a knows. Stripe
// says whose a key is, or, if the key may not ask, which meters it sees: their ids are the account's own. Of an account
// about which nothing is known, every key is right.
func (a *Account) Same(ctx context.Context, client *api.Client) error {
	other := New(client, a.config)
	if known := a.Owner(); known != "" {
		own, err := other.ownerOfKey(ctx)
		var refused *api.RefusedError
		switch {
		case err == nil && own != known:
			return fmt.Errorf("it belongs to another account, %s instead of %s: restart weir if that is right", own, known)
		case err == nil:
			return nil
		case !errors.As(err, &refused):
			return err
		}
	}
	a.mu.Lock()
	known := map[string]bool{}
	for _, m := range a.meters {
		known[m.ID] = true
	}
	a.mu.Unlock()
	if len(known) == 0 {
		return nil
	}
	meters, err := other.Meters(ctx)
	if err != nil {
		return err
	}
	for _, m := range meters {
		if known[m.ID] {
			return nil
		}
	}
	return errors.New("it sees none of the account's meters, so it seems to belong to another account: restart weir if " +
		"that is right")
}
