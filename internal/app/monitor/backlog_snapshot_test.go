package monitor

import (
	"context"
	"math"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/failover"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// A look at the backlogs reads no dead rows of a relay's lane, and still finds the lanes before and after that.
func TestBacklogsPassOverDeadRows(t *testing.T) {
	ctx := t.Context()
	tx, err := relaytest.Pool(t, pgtest.Migrated(t)).Begin(ctx) // it keeps its dead rows, as an old snapshot would
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(ctx)
	_, err = tx.Exec(ctx, `DO $$ BEGIN
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
SELECT CASE i WHEN 1002 THEN 'a' WHEN 1003 THEN 'z' ELSE 'served' END, 't', i, 'test', '1', '{}' FROM generate_series(1, 1003) i;
UPDATE weir.deliveries SET state = 'quarantined', from_state = state, quarantine_reason = 'held',
       abandoned_at = now(), abandoned_by = 'ada', abandon_reason = 'test' WHERE id <= 1000;
END $$`)
	if err != nil {
		t.Fatal(err)
	}
	relays := []Relay{{Lanes: map[string]home.Lane{"served": {}}}}
	relays[0].Report = &Report{Lanes: map[string]LaneReport{"served": {OpenFrom: 990}}}
	before := pagesRead(t, tx)
	backlogs, err := ReadBacklogs(ctx, tx, provider.Default, relays)
	if read := pagesRead(t, tx) - before; err != nil || len(backlogs) != 3 || read > 15 {
		t.Fatalf("got %+v from %d pages, %v", backlogs, read, err)
	}
	const await = `UPDATE weir.deliveries SET from_state = state, wait_reason = 'awaiting_sums', last_error = 'awaiting_sums' WHERE id > 1000`
	if _, err := tx.Exec(ctx, await); err != nil {
		t.Fatal(err)
	}
	before = pagesRead(t, tx)
	backlogs, err = ReadBacklogs(ctx, tx, provider.Default, relays) // it also looks behind each lane's waiting item
	if read := pagesRead(t, tx) - before; err != nil || len(backlogs) != 3 || read > 15+3*2 {
		t.Fatalf("got %+v from %d pages, %v", backlogs, read, err)
	}
	before = pagesRead(t, tx)
	open, err := ReadOpenItems(ctx, tx, "served", OpenFrom(relays)["served"], 0)
	if read := pagesRead(t, tx) - before; err != nil || open.Waiting != 1 || read > 5 {
		t.Errorf("got %+v from %d pages, %v", open, read, err)
	}
	before = pagesRead(t, tx)
	from := OpenFrom(relays)
	ages, err := machine.NewStore(tx, machine.DefaultPolicy()).From(from).Oldest(ctx, []string{"a", "served"})
	openFrom := func(context.Context) map[string]int64 { return from }
	waits := []problem.Source{
		failover.Inspector{DB: tx, Billing: (&config.Config{}).Billing, OpenFrom: openFrom}.Sources()[0],
		accounts.Inspector{DB: tx, OpenFrom: openFrom}.Sources()[0],
	}
	found := problem.Find(ctx, waits...)
	if read := pagesRead(t, tx) - before; err != nil || len(ages) != 2 || len(found) != 3 || read > 20 {
		t.Errorf("got %v and %+v from %d pages, %v", ages, found, read, err)
	}
	before = pagesRead(t, tx)
	from = map[string]int64{"served": math.MaxInt64} // as for a lane of messages
	found = problem.Find(ctx, waits...)
	if read := pagesRead(t, tx) - before; len(found) != 2 || read > 10 {
		t.Errorf("with a lane of messages: got %+v from %d pages", found, read)
	}
	want := map[string]int64{"served": 1001, "a": 1002, "z": 1003}
	for _, b := range backlogs {
		if b.First != want[b.Lane] {
			t.Errorf("got %+v", b)
		}
	}
}

func TestSafetyPassesOverRemovedMessages(t *testing.T) {
	ctx := t.Context()
	tx, err := relaytest.Pool(t, pgtest.Migrated(t)).Begin(ctx) // it keeps its dead rows, as an old snapshot would
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(ctx)
	_, err = tx.Exec(ctx, `DO $$ BEGIN
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 'events', 't', i, 'test', '1', '{}' FROM generate_series(1, 1001) i;
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET state = 'accepted', accepted_at = to_timestamp(1e9 + id);
END $$`)
	if err != nil {
		t.Fatal(err)
	}
	n, err := purge.Store{DB: tx}.Remove(ctx, purge.Retention{Accepted: true}, 0, 1000)
	if err != nil || n != 1000 {
		t.Fatalf("removed %d, %v", n, err)
	}
	before := pagesRead(t, tx)
	s, err := ReadSafety(ctx, tx, provider.Default, "events")
	if read := pagesRead(t, tx) - before; err != nil || s.Accepted == nil || s.Accepted.Unix() != 1e9+1001 || read > 10 {
		t.Errorf("got %+v from %d pages, %v", s, read, err)
	}
}

// pagesRead returns a counter of the pages of weir.deliveries that a transaction has read.
func pagesRead(t *testing.T, tx machine.DB) int {
	t.Helper()
	n, err := fetch.Value[int](t.Context(), tx, "count pages", `SELECT pg_stat_get_xact_blocks_fetched('weir.deliveries'::regclass)`)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
