package subscription

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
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

// A new entry finds the highest moved key in the packs, and a packed item shows the row with that key as moved.
func TestPackedItemIsNoSignOfARestart(t *testing.T) {
	w := afterPacking(t, withoutTime)
	const restartedSQL = `SELECT weir.sequence_restarted(t, '{1,3}') FROM weir.outbox_tables t`
	w.exec(`DELETE FROM weir.outbox_tables`)
	w.configure(markedRows, billedRows)
	w.has(`SELECT moved_keys ->> 'highest' FROM weir.outbox_tables`, "3")
	w.exec(setBack)
	w.has(restartedSQL, "false")
	w.exec(`SELECT setval('outbox_id_seq', 1)`)
	w.has(restartedSQL, "true")
}

// A row under a known key meets the same rules, whether the key's item is live or packed, and whatever its payload's time.
func TestPackedItemIsRecognisedAsALiveOne(t *testing.T) {
	const (
		usage = `, "lane": "stripe", "mode": "test",
			"payload": "jsonb_build_object('customer', 'c', 'meter', 'm', 'value', payload -> 'n', 'timestamp', created_at)"`
		newEvents = `ALTER TABLE outbox ALTER created_at SET DEFAULT clock_timestamp();` + rewind + threeRows
		redated   = setBack + `, created_at = now() WHERE id = 3`
		ownKey    = `, "key": "id"`
	)
	for name, c := range map[string]struct {
		settings, again, items string
		held                   int64
	}{
		"new events, deleted":          {deletedRows, newEvents, "", 2},
		"new events, marked":           {markedRows, newEvents, "1#2? 2#2? 3#2?", 0},
		"new events under its own key": {deletedRows + ownKey, newEvents, "", 2},
		"saved again":                  {deletedRows, saveAgain + `; SELECT emit('a', 4)`, "4", 0},
		"saved again under its key":    {deletedRows + ownKey, saveAgain + `; SELECT emit('a', 4)`, "4", 0},
		"set back":                     {markedRows, setBack + `; SELECT emit('a', 4)`, "4", 0},
		"set back with a new time":     {markedRows, redated + `; SELECT emit('b', 4)`, "3#2? 4", 0},
	} {
		for _, form := range []string{"live", "packed"} {
			t.Run(name+", "+form, func(t *testing.T) {
				if form == "live" {
					pgtest.Long(t)
				}
				w := outbox(t).plain()
				w.exec(`ALTER TABLE outbox ADD sent_at timestamptz;` + longAgo)
				w.configure(c.settings, usage)
				w.exec(threeRows + `CREATE TABLE copies AS TABLE outbox`)
				w.empty()
				aged.Finish(t, w.app)
				if form == "packed" && aged.Pack(t, w.app) != 3 {
					t.Fatal("the items aren't packed")
				}
				w.adds(c.again, c.items)
				w.holds(c.held, "was sent before")
			})
		}
	}
}

// An item with its own subject_ref isn't compared by its row's key, also once another item has made the move compare.
func TestPackedItemWithItsOwnReference(t *testing.T) {
	const twoItems = billedRows + `}, {` + eventsItem + `, "name": "own", "lane": "stripe", "mode": "test", "subject_ref": "'own:' || id",
		"payload": "jsonb_build_object('customer', 'c', 'meter', 'm', 'value', 1, 'timestamp', created_at)"`
	w := outbox(t).plain()
	w.exec(`ALTER TABLE outbox ADD sent_at timestamptz;` + longAgo)
	w.configure(markedRows, twoItems)
	w.exec(threeRows)
	w.empty()
	aged.Finish(t, w.app)
	if n := aged.Pack(t, w.app); n != 6 {
		t.Fatalf("packed %d items, want 6", n)
	}
	w.adds(setBack, "")
	w.holds(0, "")
	w.adds(setBack+`, created_at = now() WHERE id = 2`, "")
	w.holds(1, "another payload")
}
