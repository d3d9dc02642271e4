package monitor

import (
	"testing"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// A relay's look at the backlogs reads no dead rows of its lane, and still finds the lanes before and after that.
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
UPDATE weir.deliveries SET state = 'quarantined', from_state = state, quarantine_reason = 'held' WHERE id <= 1000;
END $$`)
	if err != nil {
		t.Fatal(err)
	}
	pages := func() int {
		n, err := fetch.Value[int](ctx, tx, "count pages", `SELECT pg_stat_get_xact_blocks_fetched('weir.deliveries'::regclass)`)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	relays := []Relay{{Relay: home.Relay{Lanes: map[string]home.Lane{"served": {}}}}}
	before := pages()
	backlogs, err := ReadBacklogs(ctx, tx, provider.Default, relays, map[string]int64{"served": 990})
	if read := pages() - before; err != nil || len(backlogs) != 3 || read > 15 {
		t.Fatalf("got %+v from %d pages, %v", backlogs, read, err)
	}
	want := map[string]int64{"served": 1001, "a": 1002, "z": 1003}
	for _, b := range backlogs {
		if b.First != want[b.Lane] {
			t.Errorf("got %+v", b)
		}
	}
}
