package pass

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/store"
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
	p.tx.Queue("end the windows of changed destinations", a.In(moveWindowsSQL), pgx.QueryExecModeSimpleProtocol)
	return p.tx.Await(ctx)
}

// takeRequests makes the windows due that the changes affect, and removes the requests.
func (p *pass) takeRequests(ctx context.Context, a store.Aside) error {
	if !p.work.flush {
		return nil
	}
	p.tx.Queue("move the levels of tenants that have left a customer", a.In(leaveSQL), pgx.QueryExecModeSimpleProtocol)
	var locked []string
	p.tx.Queue("find windows that span two billing periods", a.In(divide.TearSQL)).Scan(&locked)
	if err := p.tx.Await(ctx); err != nil {
		return err
	}
	_, err := p.tx.Exec(ctx, a.In(reopenSQL), locked)
	return fetch.Wrap("find the windows that a change affects", err)
}
