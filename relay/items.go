package relay

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Parked returns up to limit items of the dead-letter queue, oldest first: the items of any lane that are uncertain,
// rejected or quarantined, and that nobody has abandoned. Record.Reason says why, and includes the text of an
// ExporterFunc's error. These items aren't deleted, but no relay sends them until an operator acts, so alert if there
// are any.
func (r *Relay) Parked(ctx context.Context, limit int) ([]*machine.Record, error) {
	if limit <= 0 {
		return nil, fmt.Errorf("relay: parked items: the limit is %d: it must be above zero", limit)
	}
	return inspect.Records(ctx, r.config.Pool, inspect.Filter{Attention: true, OldestFirst: true, Limit: limit})
}

// Item returns an item in any state. name is its identifier, or its id in decimal digits: outbox.Receipt has both.
//
// Errors: machine.ErrNotFound, *inspect.NameError.
func (r *Relay) Item(ctx context.Context, name string) (*machine.Record, error) {
	id, err := inspect.FindID(ctx, r.config.Pool, name)
	if err != nil {
		return nil, err
	}
	found, err := inspect.Records(ctx, r.config.Pool, inspect.Filter{IDs: []int64{id}, Limit: 1})
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("item %s: %w: it was never enqueued here, or was removed by weir gc", name, machine.ErrNotFound)
	}
	return found[0], nil
}
