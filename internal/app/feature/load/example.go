package load

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weir-relay/weir/internal/app/bulk"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/sample"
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
	here, err := exampleTime(first)
	if err != nil {
		return nil, fmt.Errorf("example: %w", err)
	}
	there, err := enqueuedTime(ctx, a, dryRun, first)
	if err != nil {
		return nil, err
	}
	if !there.IsZero() {
		now = now.Add(there.Sub(here))
	}
	return sample.Usage(now)
}

// enqueuedTime returns the timestamp that the item has in the outbox, or zero if it isn't there.
func enqueuedTime(ctx context.Context, a *kit.App, dryRun bool, item outbox.Item) (time.Time, error) {
	pool, err := loadingPool(ctx, a, dryRun)
	if pool == nil {
		return time.Time{}, err
	}
	defer pool.Close()
	id, err := machine.FindID(ctx, pool, outbox.Identifier(item))
	if errors.Is(err, machine.ErrNotFound) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("look for the example in the outbox: %w", err)
	}
	found, err := machine.Records(ctx, pool, machine.Filter{IDs: []int64{id}, Limit: 1})
	if err != nil || len(found) == 0 {
		return time.Time{}, err
	}
	item.Payload = json.RawMessage(found[0].Payload)
	return exampleTime(item)
}

func exampleTime(item outbox.Item) (time.Time, error) {
	payload, ok := item.Payload.(json.RawMessage)
	if !ok {
		return time.Time{}, fmt.Errorf("%s: the payload must be JSON, not %T", item.SubjectRef, item.Payload)
	}
	var p struct{ Timestamp time.Time }
	if err := json.Unmarshal(payload, &p); err != nil {
		return time.Time{}, fmt.Errorf("%s: payload: %w", item.SubjectRef, err)
	}
	return p.Timestamp, nil
}
