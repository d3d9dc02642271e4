package ingest

import (
	"context"
	"net/url"
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/usage"
)

// CloudEvents has clients percent-encode headers, but the SDKs for Go and JavaScript don't. So the header a%20b may
// stand for "a b" or for "a%20b", and an event that comes in both modes may have two spellings of its source and id. It
// is recorded under the spelling that the specification gives, unless the other one is recorded already.

// identity is a spelling of what identifies an event.
type identity struct{ source, id string }

// storable reports whether an event could be recorded under this identity.
func (i identity) storable() bool {
	return i.id != "" && usage.Event{TenantKey: "t", Meter: "m", Source: i.source, ID: i.id}.Validate() == nil
}

// escaped matches what a backslash protects in a quoted header.
var escaped = regexp.MustCompile(`\\(.)`)

// decoded returns the attribute that a header stands for. If a % in it encodes no byte, its client doesn't encode.
func decoded(header string) string {
	if quoted := len(header) > 1 && header[0] == '"' && header[len(header)-1] == '"'; quoted {
		header = escaped.ReplaceAllString(header[1:len(header)-1], "$1")
	}
	if value, err := url.PathUnescape(header); err == nil {
		return value
	}
	return header
}

// spellingLockSQL makes relays take turns with such events: each could otherwise record one of the two spellings.
const spellingLockSQL = `SELECT pg_advisory_xact_lock(hashtextextended('weir.usage_events spellings', 0))`

const spellingsSQL = `
SELECT e.source, e.event_id
  FROM unnest($1::text[], $2::text[]) g (source, event_id)
 CROSS JOIN LATERAL (SELECT source, event_id FROM weir.usage_events
                      WHERE source = g.source AND event_id = g.event_id
                      LIMIT 1) e`

// respell gives events the other identity of their entries, where only that one is recorded or is being recorded with
// them.
func respell(ctx context.Context, tx pgx.Tx, events []usage.Event, entries []*entry) error {
	var sources, ids []string
	for _, e := range entries {
		if e.other != nil {
			sources = append(sources, e.Source, e.other.source)
			ids = append(ids, e.ID, e.other.id)
		}
	}
	if ids == nil {
		return nil
	}
	if _, err := tx.Exec(ctx, spellingLockSQL); err != nil {
		return err
	}
	recorded := map[identity]bool{}
	var found identity
	rows := fetch.Rows(ctx, tx, "check whether the events are already recorded", spellingsSQL, sources, ids)
	if err := rows.Each([]any{&found.source, &found.id}, func() error {
		recorded[found] = true
		return nil
	}); err != nil {
		return err
	}
	for i := range events {
		e := &events[i]
		if other := entries[i].other; other != nil && recorded[*other] && !recorded[identity{e.Source, e.ID}] {
			e.Source, e.ID = other.source, other.id
		}
		recorded[identity{e.Source, e.ID}] = true
	}
	return nil
}
