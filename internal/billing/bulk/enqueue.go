package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/bulk/imported"
	"github.com/weir-relay/weir/outbox"
)

// Enqueue is the Target that enqueues items. Each has its identity, so a file needs no comparing.
type Enqueue struct {
	Defaults outbox.Item            // for Complete
	Bills    func(lane string) bool // reports whether a lane sends to a billing provider
	Notice   func(text string)      // is told, before anything is loaded, what won't reach a provider as it is

	fresh bool // the last batch had only new items, so the next one probably has too
}

func (*Enqueue) correct(context.Context, func(context.Context) (pgx.Tx, error), *Summary) error {
	return nil
}

func (e *Enqueue) check(r *Record[outbox.Item]) error {
	Complete(&r.Item, e.Defaults)
	r.Item.MappingVersion = cmp.Or(r.Item.MappingVersion, "1") // put compares it, and copies it into the table
	return r.Item.Validate()
}

func (e *Enqueue) put(ctx context.Context, tx pgx.Tx, records []Record[outbox.Item]) ([]outcome, error) {
	done := make([]outcome, len(records))
	items := make([]outbox.Item, len(records))
	for i := range records {
		items[i] = records[i].Item
	}
	others, err := imported.OtherVersions(ctx, tx, items)
	if err != nil {
		return nil, err
	}
	var sent []int
	for i, it := range items {
		if version, ok := others[i]; ok {
			done[i].refused = fmt.Sprintf("already exists with the mapping_version %s, which a spreadsheet may have "+
				"changed to %s: write %[1]s in the file", version, it.MappingVersion)
			continue
		}
		items[len(sent)] = it
		sent = append(sent, i)
	}
	if items = items[:len(sent)]; len(items) == 0 || e.fresh && copied(ctx, tx, items) {
		return done, nil
	}
	receipts, err := outbox.Enqueue(ctx, tx, items...)
	var mismatch *outbox.PayloadMismatchError
	if err != nil && !errors.As(err, &mismatch) {
		return nil, err
	}
	e.fresh = len(others) == 0
	for i, r := range receipts {
		done[sent[i]].existing = r.Existing
		e.fresh = e.fresh && !r.Existing
	}
	if mismatch != nil {
		same, err := imported.SameAmounts(ctx, tx, items, mismatch.Items)
		if err != nil {
			return nil, err
		}
		for n, m := range mismatch.Items {
			if slices.Contains(same, n) {
				continue
			}
			done[sent[m.Index]].refused = mismatchText(m)
		}
	}
	return done, nil
}

func mismatchText(m outbox.Mismatch) string {
	text := fmt.Sprintf("item %d already exists with another payload, and stays as it is", m.ID)
	if m.Keys != "" {
		text += fmt.Sprintf(": it differs in %.200s", m.Keys)
	}
	return text + ". " + payload.RepeatAdvice(strings.Split(m.Keys, ", "))
}

// copied tries to enqueue items with COPY, which takes a third less time than outbox.Enqueue. If any item exists or is
// refused, it leaves tx as it was.
func copied(ctx context.Context, tx pgx.Tx, items []outbox.Item) bool {
	columns := []string{"tenant_key", "subject_kind", "subject_ref", "exporter", "destination_account", "mode", "mapping_version",
		"payload", "order_key", "source", "traceparent", "quarantine_reason"}
	return nil == pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
		n, err := tx.CopyFrom(ctx, pgx.Identifier{"weir", "outbox"}, columns, pgx.CopyFromSlice(len(items), func(i int) ([]any, error) {
			it := &items[i]
			return []any{it.TenantKey, cmp.Or(it.SubjectKind, "usage"), it.SubjectRef, cmp.Or(it.Exporter, "stripe"), it.DestinationAccount,
				it.Mode, it.MappingVersion, it.Payload, zeronull.Text(it.OrderKey), zeronull.Text(it.Source), zeronull.Text(it.Traceparent),
				zeronull.Text(it.QuarantineReason)}, nil
		}))
		if err == nil && n != int64(len(items)) {
			return errors.New("a trigger has skipped items")
		}
		return err
	})
}

// Complete sets the fields that the line of an item omits.
func Complete(item *outbox.Item, defaults outbox.Item) {
	for _, key := range Items.keys {
		if text := textOf(item, key); text != nil && *text == "" {
			*text = *textOf(&defaults, key)
		}
	}
}
