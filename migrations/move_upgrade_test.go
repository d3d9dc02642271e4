package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// A move that has waited for the upgrade goes on with the old function's body. Its relay repeats a move that meets a lock.
func TestMoveDuringTheUpgradeGivesWay(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.New(t)
	upTo(t, db, 97)
	db.Exec(t, `CREATE TABLE public.t (id int PRIMARY KEY, sent bool); INSERT INTO public.t VALUES (1);
		SELECT weir.configure_outbox_tables($${"t": {"table": "public.t", "pending": "sent IS NULL", "set": "sent = true",
			"order_by": "id", "order_key": "id", "time_zone": "UTC", "items": [{"name": "events", "lane": "events", "where": "true",
			"payload": "'{}'", "tenant_key": "id", "subject_kind": "'event'", "suffix": "", "mode": "live", "mapping_version": "1",
			"destination_account": "''", "traceparent": "NULL"}]}}$$, true)`)
	script, err := migrations.Script{From: 97, SingleTransaction: true}.SQL()
	succeeds(t, err)
	relay := session(t, db, "READ COMMITTED")
	upgrade := session(t, db, "READ COMMITTED")
	// So that the move is still waiting at the commit, however slow the machine is.
	db.Exec(t, `ALTER FUNCTION weir.move_rows SET lock_timeout = 0`)
	_, err = relay.Exec(t.Context(), `SELECT weir.move_rows('none'); COMMIT`) // compiles the old body
	succeeds(t, err)
	_, err = upgrade.Exec(t.Context(), script)
	succeeds(t, err)

	moved := make(chan error, 1)
	go func() {
		_, err := relay.Exec(t.Context(), `SELECT weir.move_rows('t')`)
		moved <- err
	}()
	awaitLock(t, db)
	_, err = upgrade.Exec(t.Context(), `COMMIT`)
	succeeds(t, err)
	if err := <-moved; err != nil && !pgerr.Is(err, "55P03") {
		t.Errorf("the move in flight: %v", err)
	}
	db.Exec(t, `SELECT weir.move_rows('t')`)
	if n := one[int](t, db, `SELECT count(*) FROM weir.outbox`); n != 1 {
		t.Errorf("%d items", n)
	}
}
