package bulk

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/outbox"
)

// Enqueue is the Target that enqueues items. Each has its identity, so a file needs no comparing.
type Enqueue struct {
	Defaults outbox.Item             // for Complete
	Sendable func(outbox.Item) error // returns why an item must not be enqueued
}

func (Enqueue) plan(context.Context, *File[outbox.Item], *connect.Pool, *Origin) error { return nil }

func (e Enqueue) check(r *Record[outbox.Item]) error {
	Complete(&r.Item, e.Defaults)
	return e.Sendable(r.Item)
}

func (Enqueue) put(ctx context.Context, tx pgx.Tx, records []Record[outbox.Item]) (done landed, err error) {
	items := make([]outbox.Item, len(records))
	for i := range records {
		items[i] = records[i].Item
	}
	receipts, err := outbox.Enqueue(ctx, tx, items...)
	var mismatch *outbox.PayloadMismatchError
	if err != nil && !errors.As(err, &mismatch) {
		return landed{}, err
	}
	for _, r := range receipts {
		if r.Existing {
			done.existing++
		}
	}
	if mismatch != nil {
		for _, m := range mismatch.Items {
			done.existing--
			done.refused = append(done.refused, refusal{m.Index, fmt.Sprintf("item %d already exists with another payload, and stays as it is: "+
				"to bill a changed amount, enqueue the difference with a new subject_ref", m.ID), true})
		}
	}
	return done, nil
}

// Complete sets the fields that the line of an item omits.
func Complete(item *outbox.Item, defaults outbox.Item) {
	for _, f := range []struct{ value, fallback *string }{
		{&item.TenantKey, &defaults.TenantKey},
		{&item.SubjectKind, &defaults.SubjectKind},
		{&item.Exporter, &defaults.Exporter},
		{&item.DestinationAccount, &defaults.DestinationAccount},
		{&item.Mode, &defaults.Mode},
		{&item.MappingVersion, &defaults.MappingVersion},
		{&item.Source, &defaults.Source},
	} {
		if *f.value == "" {
			*f.value = *f.fallback
		}
	}
}
