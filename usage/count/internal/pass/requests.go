package pass

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count/internal/divide"
	"github.com/weir-relay/weir/usage/count/internal/store"
)

// This file acts on the requests that changed edges, customers and meters leave in weir.flushes.

var (
	moveWindowsSQL = statement("move", nil)
	leaveSQL       = statement("leave", nil)
	reopenSQL      = statement("reopen", store.Variables{"locked": "$1"})
)

// endMovedWindows ends the open windows whose destination has changed.
func (p *pass) endMovedWindows(ctx context.Context, a store.Aside) error {
	if !p.work.flush {
		return nil
	}
	_, err := p.tx.Exec(ctx, a.In(moveWindowsSQL))
	return machine.Wrap("end the windows of changed destinations", err)
}

// takeRequests makes the windows due that the changes affect, and removes the requests.
func (p *pass) takeRequests(ctx context.Context, a store.Aside) error {
	if !p.work.flush {
		return nil
	}
	if _, err := p.tx.Exec(ctx, a.In(leaveSQL)); err != nil {
		return fmt.Errorf("move the levels of tenants that have left a customer: %w", err)
	}
	var locked []string
	if err := p.tx.QueryRow(ctx, a.In(divide.TearSQL)).Scan(&locked); err != nil {
		return fmt.Errorf("find torn windows: %w", err)
	}
	if _, err := p.tx.Exec(ctx, a.In(reopenSQL), locked); err != nil {
		return fmt.Errorf("find the windows that a change affects: %w", err)
	}
	return nil
}
