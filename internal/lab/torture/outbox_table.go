package torture

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
)

// This file has the plain outbox table of make torture. Producers insert some of their items there, and relays move them
// into weir.outbox. They keep their identities, so all checks hold for them as for the others.

const outboxTableSQL = `
CREATE TABLE public.events (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    tenant text NOT NULL, ref text NOT NULL, mode text NOT NULL, key text NOT NULL, payload jsonb NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now());
GRANT INSERT ON public.events TO ` + producerRole

// outboxTableYAML is the part of the settings that empties the table.
const outboxTableYAML = `subscriptions:
  events:
    table: public.events
    order_by: id
    order_key: key
    after_move: delete
    unmatched: hold
    items:
      live: {lane: stripe, mode: live, where: mode = 'live', tenant_key: tenant, subject_ref: ref}
      test: {lane: stripe, mode: test, where: mode = 'test', tenant_key: tenant, subject_ref: ref}
` + pingsYAML

// createOutboxTable creates the table and applies its settings, as the owner in url.
func createOutboxTable(ctx context.Context, url string) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, outboxTableSQL+";"+pingsSQL); err != nil {
		return err
	}
	return applyOutboxTables(ctx, conn, 1)
}

// applyOutboxTables applies the settings, with a key_version for public.pings.
func applyOutboxTables(ctx context.Context, db fetch.DB, keyVersion int) error {
	var file struct{ Subscriptions outboxtable.Settings }
	if err := yaml.Unmarshal(fmt.Appendf(nil, "%s    key_version: %d", outboxTableYAML, keyVersion), &file); err != nil {
		return fmt.Errorf("read the outbox table's settings: %w", err)
	}
	_, err := file.Subscriptions.Apply(ctx, db, true)
	return err
}

// fitsOutboxTable reports whether the table's settings can make the item.
func (it Item) fitsOutboxTable() bool {
	return it.Flaw == sound && it.Key != "" && it.Source == "" && !it.NextVersion
}

// insertEvent inserts the row that becomes an item.
func insertEvent(ctx context.Context, tx pgx.Tx, it Item) error {
	const sql = `INSERT INTO public.events (tenant, ref, mode, key, payload) VALUES ($1, $2, $3, $4, $5)`
	item := it.outbox()
	_, err := tx.Exec(ctx, sql, item.TenantKey, item.SubjectRef, item.Mode, item.OrderKey, item.Payload)
	return err
}

// eventsLeft returns an error unless the outbox tables are empty.
func (w *world) eventsLeft(ctx context.Context) error {
	if err := w.none(ctx, "rows are in the outbox table", `SELECT count(*) FROM public.events`); err != nil {
		return err
	}
	return w.pingsLeft(ctx)
}
