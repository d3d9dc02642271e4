package load

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/bulk"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/trial/sample"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
)

// example returns the example usage with current timestamps. If it was enqueued before, the timestamps stay those of the
// first time: others would make other payloads under the same identities.
func example(ctx context.Context, a *kit.App, dryRun bool, defaults outbox.Item) (io.Reader, error) {
	now := time.Now()
	usage, err := sample.Usage(now)
	if err != nil {
		return nil, err
	}
	var first outbox.Item
	if err := json.NewDecoder(usage).Decode(&first); err != nil {
		return nil, fmt.Errorf("example: %w", err)
	}
	bulk.Complete(&first, defaults)
	stored, err := enqueued(ctx, a, dryRun, first)
	if err != nil {
		return nil, err
	}
	if len(stored) > 0 {
		var here, there struct{ Timestamp time.Time }
		text, err := json.Marshal(first.Payload)
		if err := cmp.Or(err, json.Unmarshal(text, &here), json.Unmarshal(stored[0].Payload, &there)); err != nil {
			return nil, fmt.Errorf("%s: payload: %w", first.SubjectRef, err)
		}
		if !there.Timestamp.IsZero() {
			now = now.Add(there.Timestamp.Sub(here.Timestamp))
		}
	}
	return sample.Usage(now)
}

// enqueued returns the record of the item, or none if it isn't in the outbox.
func enqueued(ctx context.Context, a *kit.App, dryRun bool, item outbox.Item) ([]*machine.Record, error) {
	pool, err := loadingPool(ctx, a, dryRun)
	if pool == nil {
		return nil, err
	}
	id, err := inspect.FindID(ctx, pool, outbox.Identifier(item))
	if errors.Is(err, machine.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for the example in the outbox: %w", err)
	}
	return inspect.Records(ctx, pool, inspect.Filter{IDs: []int64{id}, Limit: 1})
}
