package torture

import (
	"context"
	"errors"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file has a second outbox table, public.pings, with weir's default references. All its rows are equal, and its
// sequence is restarted again and again, so that new rows look like old ones. Each row has a token, which travels as the
// items' traceparent and so is part of neither their identity nor their payload.

// public.ping inserts three rows, and keeps their tokens. It first repairs the sequence as scripts do after an import,
// which restarts it if the table is empty.
const pingsSQL = `
CREATE TABLE public.pings (id serial PRIMARY KEY, token text NOT NULL DEFAULT gen_random_uuid(), payload jsonb NOT NULL);
CREATE TABLE public.ping_tokens (token text PRIMARY KEY, id int NOT NULL);
CREATE FUNCTION public.ping() RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET lock_timeout = '200ms' AS $$
BEGIN
    LOCK public.pings IN EXCLUSIVE MODE;
    PERFORM setval('public.pings_id_seq', coalesce(max(id), 0) + 1, false) FROM public.pings;
    WITH added AS (INSERT INTO public.pings (payload) VALUES ('{}'), ('{}'), ('{}') RETURNING token, id)
    INSERT INTO public.ping_tokens TABLE added;
END $$`

// pingsYAML continues outboxTableYAML.
const pingsYAML = `  pings:
    table: public.pings
    order_by: id
    order_key: "'pings'"
    after_move: delete
    unmatched: hold
    items:
      first: {lane: pings, mode: test, traceparent: token}
      second: {lane: pings, mode: test, traceparent: token}
`

// ping follows a producer's nth transaction. It may fail under a strike: the tokens say what was committed.
func (w *world) ping(ctx context.Context, n int) {
	if n%3 == 0 {
		_ = w.curePings(ctx) // pingsLeft tries again
		_, _ = w.app.Load().Exec(ctx, `SELECT public.ping()`)
	}
}

// curePings does what the error of a held row advises. No ping is ever set back, so one that may be new is new.
func (w *world) curePings(ctx context.Context) error {
	const sql = `
SELECT coalesce(max(CASE WHEN h.error LIKE '%it needs a new key%' THEN coalesce((t.settings ->> 'key_version')::int, 1) + 1
                         ELSE substring(h.error FROM 'key_version: ([0-9]+)')::int END), 0)
  FROM weir.held_rows h
  JOIN weir.outbox_tables t ON t.name = h.subscription
 WHERE t.name = 'pings'`
	version, err := fetch.Value[int](ctx, w.db(), "read the held rows", sql)
	if err != nil || version == 0 {
		return err
	}
	w.journal.note("rows are held after a restart of their sequence: key_version becomes %d", version)
	return applyOutboxTables(ctx, w.db(), version)
}

// pingsLeft returns an error unless the table is empty, its items are sent, and some row has had an earlier one's id.
func (w *world) pingsLeft(ctx context.Context) error {
	if err := w.curePings(ctx); err != nil {
		return err
	}
	const reuse = `
SELECT public.ping() FROM public.ping_tokens HAVING count(DISTINCT id) = count(*) AND NOT EXISTS (SELECT FROM public.pings)`
	if _, err := w.db().Exec(ctx, reuse); err != nil {
		return err
	}
	const sql = `SELECT EXISTS (SELECT FROM public.pings) OR EXISTS (SELECT FROM weir.deliveries WHERE exporter = 'pings' AND open)`
	left, err := fetch.Value[bool](ctx, w.db(), "look for pings", sql)
	if left {
		return errors.New("public.pings has rows, or open items")
	}
	return err
}

const unsentPingsSQL = `
SELECT count(*)
  FROM public.ping_tokens t
  LEFT JOIN (SELECT traceparent AS token, count(*) AS items FROM weir.outbox WHERE exporter = 'pings' GROUP BY 1) o USING (token)
 WHERE o.items IS DISTINCT FROM 2 AND t.token NOT IN (SELECT token FROM public.pings)`

// checkPings checks that each row which has left the table has its two items. checkItems does so for public.events.
func (w *world) checkPings(ctx context.Context) {
	w.failIf(w.none(ctx, "rows have left public.pings without their two items", unsentPingsSQL))
}
