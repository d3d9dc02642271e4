package propose

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
)

// This file keeps weir init away from outbox tables, whose rows are messages to send and not usage to add up.

// OutboxPage is the page of the manual for outbox tables.
const OutboxPage = "docs/relay/own-outbox.md"

var (
	messageName  = regexp.MustCompile(`^(payload|body|message)$`)
	deliveryName = regexp.MustCompile(`^(aggregate_?(id|type)|topic|routing_key|(published|dispatched|relayed)(_at|_on)?)$`)
)

func (t *table) looksLikeOutbox() bool {
	hasMessages := t.find("json", messageName) != nil || t.column("payload") != nil
	return strings.Contains(t.words, "outbox") || hasMessages && t.find("", deliveryName) != nil
}

// outboxAdvice returns where to read on if a table looks like an outbox, or "". The chosen table comes first.
func (p *Proposal) outboxAdvice() string {
	outbox := first(append([]*table{p.table}, p.catalog.tables...), func(t *table) bool {
		return t != nil && t.looksLikeOutbox() && !p.site.empties(t)
	})
	if outbox == nil {
		return ""
	}
	return fmt.Sprintf("%s looks like an outbox. To send each of its rows as it is, see %s.",
		sanitize.Line(unquoted(outbox.SQL)), OutboxPage)
}

func (s Site) empties(t *table) bool { return slices.Contains(s.Emptied, t.SQL) }

const rootTablesSQL = `
SELECT coalesce(pg_partition_root(id), id)::text
  FROM unnest($1::text[]) name, to_regclass(name) id
 WHERE id IS NOT NULL`

// Emptied returns the value of Site.Emptied: the tables that the database says weir empties, and the configured ones.
func (in Installation) Emptied(ctx context.Context, db fetch.DB, configured []string) ([]string, error) {
	const step = "look for outbox tables"
	names := configured
	if in.hasOutboxTables {
		stored, err := outboxtable.ReadEmptied(ctx, db)
		if err != nil {
			return nil, err
		}
		names = slices.Concat(configured, stored)
	}
	return fetch.Values[string](ctx, db, step, rootTablesSQL, names)
}
