package subscription

import (
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestUsualMoveGivesWayToTheCarefulOne(t *testing.T) {
	for name, settings := range map[string]string{
		"deleted": plainSettings,
		"marked":  plainSettings + `, "pending": "kind <> 'sent'", "set": "kind = 'sent', payload = '{}'"`,
	} {
		t.Run(name, func(t *testing.T) {
			w := outbox(t).plain()
			w.configure(settings, `}, {`+eventsItem+`, "lane": "hooks", "where": "tenant = 'b'"`)
			w.exec(`SELECT emit('a', 1), emit('b', 2), emit('a', 3); UPDATE outbox SET kind = 'last in the heap' WHERE id = 1`)
			w.has(`SELECT (weir_rows, weir_emptied, weir_lanes) FROM weir.usual_of_events(9, 'infinity', now())`, `(3,t,"{events,events,hooks,events}")`)
			w.sends("1 2 2 3")

			w.exec(`SELECT emit('c', 4), emit('a', 5), emit('a', 6)`)
			commit := w.open(`UPDATE outbox SET payload = '{"n": 7}' WHERE id = 5`)
			w.sends("4")
			commit()
			w.retryHeld()
			w.sends("7 6")
		})
	}
}

// The application changes the third row after the statement's snapshot, while the first becomes an item.
func TestUsualMoveNeverSendsAnOlderVersion(t *testing.T) {
	w := outbox(t).plain()
	w.exec(`CREATE FUNCTION public.pause() RETURNS boolean LANGUAGE plpgsql SET lock_timeout = 0 AS $$
		BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN true; END $$`)
	w.configure(plainSettings, `, "where": "public.pause()"`)
	w.exec(`SELECT emit('a', n) FROM generate_series(1, 4) n`)
	commit := w.open(`SELECT pg_advisory_xact_lock(1); UPDATE outbox SET payload = '{"n": 12}' WHERE id = 3`)
	var moving sync.WaitGroup
	moving.Go(func() { _, _ = w.mover.cut(t.Context()) })
	pgtest.Eventually(t, time.Minute, func() bool {
		return w.text(`SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'`) == "1"
	})
	commit()
	moving.Wait()
	w.retryHeld()
	w.sends("1 2 12 4")
}
