package subscription

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/aged"
)

const billedRows = `, "lane": "stripe", "mode": "test",
	"payload": "jsonb_build_object('customer', 'c', 'meter', 'm', 'value', payload -> 'n', 'timestamp', 1700000000)"`

// afterPacking has moved three rows, whose items are packed.
func afterPacking(t *testing.T, alter string) outboxWorld {
	w := outbox(t).plain()
	w.exec(`ALTER TABLE outbox ADD sent_at timestamptz;` + alter)
	w.configure(markedRows, billedRows)
	w.exec(threeRows)
	w.empty()
	aged.Finish(t, w.app)
	if n := aged.Pack(t, w.app); n != 3 {
		t.Fatalf("packed %d items, want 3", n)
	}
	return w
}

func TestPackedItemOfAnEarlierKeyVersion(t *testing.T) {
	const removePacks = `
INSERT INTO weir.removed_items (identity, exporter, row_created_at) SELECT identity, exporter, row_created_at FROM weir.packed_items;
DELETE FROM weir.packs;`
	for name, c := range map[string]struct{ again, items string }{
		"set back":                {setBack, ""},
		"set back, packs removed": {removePacks + setBack + ` WHERE id = 2`, "@2:2#2?"},
		"set back and changed":    {setBack + `, payload = '{"n": 9}' WHERE id = 2`, "@2:2#2?"},
		"new":                     {rewind + threeRows, "@2:1 @2:2 @2:3"},
	} {
		t.Run(name, func(t *testing.T) {
			w := afterPacking(t, "")
			w.configure(markedRows+secondVersion, billedRows)
			w.adds(c.again, c.items)
			w.holds(0, "")
		})
	}
}

// Without a creation time, only the packed item tells a row that was set back from a new one with its key.
func TestRestartIsToldByAPackedItem(t *testing.T) {
	w := afterPacking(t, withoutTime)
	const restartedSQL = `SELECT weir.sequence_restarted(t, '{3}') FROM weir.outbox_tables t`
	w.exec(`DELETE FROM weir.outbox_tables`)
	w.configure(markedRows, billedRows)
	w.has(`SELECT moved_keys ->> 'highest' FROM weir.outbox_tables`, "3")
	w.exec(setBack)
	w.has(restartedSQL, "false")
	w.exec(`UPDATE outbox SET payload = '{"n": 9}'`)
	w.has(restartedSQL, "true")
}
