package bulk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/outbox"
)

// Items is the kind of input whose records are items for the outbox.
var Items = Kind[outbox.Item]{noun: "item", object: "payload", clean: unlisted, put: enqueue}

func enqueue(ctx context.Context, tx pgx.Tx, items []outbox.Item) (done landed, err error) {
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

// unlisted converts a line that weir list --json has printed back to an item: it drops the keys that an item doesn't
// have, and quarantine_reason. Other lines stay as they are.
func unlisted(text []byte) []byte {
	if !bytes.Contains(text, []byte(`"identifier"`)) {
		return text
	}
	var fields map[string]json.RawMessage
	if strict.Unmarshal(text, &fields) != nil || fields["identifier"] == nil || fields["state"] == nil || fields["lease_token"] == nil {
		return text
	}
	keys := keysOf[outbox.Item]()
	maps.DeleteFunc(fields, func(key string, _ json.RawMessage) bool {
		return key == "quarantine_reason" || !slices.Contains(keys, key)
	})
	item, err := json.Marshal(fields)
	if err != nil {
		return text
	}
	return item
}
