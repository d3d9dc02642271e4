package subscription

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// The tests of outbox tables pass the settings as weir migrate up does: as JSON, with all defaults.

// eventsSettings are for the table of docs/relay/own-outbox.md. Its payloads have a field n, by which the tests know the rows.
const eventsSettings = `"table": "public.event_outbox", "pending": "status = 'pending'", "order_by": "created_at",
	"order_key": "aggregate_id", "set": "status = 'sent', sent_at = now()", "time_zone": "UTC"`

const eventsItem = `"name": "events", "lane": "events", "where": "true", "payload": "payload", "tenant_key": "'acme'",
	"subject_kind": "'event'", "suffix": "", "mode": "live", "mapping_version": "1", "destination_account": "''",
	"traceparent": "NULL"`

// outboxWorld is a database with the outbox table public.event_outbox, and a relay's mover for it.
type outboxWorld struct {
	world
	mover *Follower
	log   *strings.Builder
}

func withOutbox(t testing.TB, url string) outboxWorld {
	t.Helper()
	w := outboxWorld{world: at(t, url), log: &strings.Builder{}}
	w.exec(w.documentedIn("docs/relay/own-outbox.md", "Let weir empty the table")[0])
	w.exec(`
CREATE FUNCTION public.emit(aggregate text, n int) RETURNS void LANGUAGE sql AS $$
    INSERT INTO public.event_outbox (event_id, aggregate_id, event_type, payload)
    VALUES (gen_random_uuid(), md5(aggregate)::uuid, 'invoice.paid', jsonb_build_object('n', n))
$$`)
	w.configure("", "")
	w.mover = NewMover(w.relay, "events", Config{}, slog.New(slog.NewTextHandler(w.log, nil)), nil)
	return w
}

// configure applies the usual settings. Further JSON fields, each after a comma, replace those of the entry and its item.
func (w outboxWorld) configure(entry, item string) {
	w.Helper()
	settings := `{"events": {` + eventsSettings + entry + `, "items": [{` + eventsItem + item + `}]}}`
	const sql = `SELECT weir.configure_outbox_tables(jsonb_strip_nulls($1::text::jsonb), true)`
	if _, err := w.app.Exec(w.Context(), sql, settings); err != nil {
		w.Fatal(err)
	}
}

// empty moves until nothing is left.
func (w outboxWorld) empty() {
	w.Helper()
	w.mover.mover.fallbacks.pausedUntil = time.Time{} // so each case meets the usual move first, however quickly the test runs
	if err := w.mover.Drain(w.Context()); err != nil {
		w.Fatal(err)
	}
}

// moveOnce makes one move.
func (w outboxWorld) moveOnce() Result {
	w.Helper()
	done, err := w.mover.cut(w.Context())
	if err != nil && !errors.Is(err, ErrBusy) {
		w.Fatal(err)
	}
	return done
}

// sends empties the table, and checks which rows have become items since the last call, and in which order. It removes
// the items, so that their identities can't hide a row that is enqueued twice.
func (w outboxWorld) sends(want string) {
	w.Helper()
	w.empty()
	const sql = `
WITH d AS (DELETE FROM weir.deliveries), o AS (DELETE FROM weir.outbox RETURNING id, payload)
SELECT coalesce(string_agg(payload ->> 'n', ' ' ORDER BY id), '') FROM o`
	var got string
	if err := w.app.QueryRow(w.Context(), sql).Scan(&got); err != nil || got != want {
		w.Errorf("want items of the rows %.200q, got %.200q: %v", want, got, err)
	}
}

// has checks the result of a query.
func (w outboxWorld) has(sql, want string) {
	w.Helper()
	if got := w.text(sql); got != want {
		w.Errorf("want %.200q, got %.200q from %s", want, got, sql)
	}
}

// retryHeld makes it time to try all held rows again.
func (w outboxWorld) retryHeld() {
	w.exec(`UPDATE weir.held_rows SET retry_at = now()`)
}

// holds checks that so many rows are held, the first of them with an error that contains a text.
func (w outboxWorld) holds(rows int64, text string) {
	w.Helper()
	s := w.status()
	if s.Held != rows || s.Problem != "" || rows > 0 && !strings.Contains(s.Sample[0].Error, text) {
		w.Errorf("want %d held rows with %q, got %+v", rows, text, s)
	}
}
