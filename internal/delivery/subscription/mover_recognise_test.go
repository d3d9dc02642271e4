package subscription

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// These tests defend one rule: a row under a known key goes without an item only if its payload and creation time show
// it as the same row, and is sent only if it is shown to be another.

const (
	secondVersion = `, "key_version": 2`
	wholeSeconds  = `ALTER TABLE outbox ALTER created_at SET DEFAULT '2020-01-01'`
	longAgo       = `ALTER TABLE outbox ALTER created_at SET DEFAULT clock_timestamp() - interval '3 days'`
	scheduled     = `ALTER TABLE outbox ALTER created_at SET DEFAULT now() + interval '3 days'`

	newestAgain = `DELETE FROM outbox WHERE id = 3; SELECT setval('outbox_id_seq', max(id)) FROM outbox; SELECT emit('b', 3);`
	removeItems = `WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox;`
)

// adds runs a statement, empties the table, and checks the new items' references without the table's name. A question
// mark follows each that is quarantined as maybe_sent_before.
func (w outboxWorld) adds(sql, want string) {
	w.Helper()
	last := w.text(`SELECT coalesce(max(id), 0) FROM weir.items`)
	w.exec(sql)
	w.empty()
	w.has(`
SELECT coalesce(string_agg(concat(regexp_replace(subject_ref, 'public.outbox:?', ''),
                                  replace(quarantine_reason, 'maybe_sent_before', '?')), ' ' ORDER BY id), '')
  FROM weir.items WHERE id > `+last, want)
}

func TestRowUnderAKnownKey(t *testing.T) {
	const middle = setBack + ` WHERE id = 2`
	const changed = setBack + `, payload = '{"n": 0}' WHERE id = 2`
	const dueTime = `, "order_by": "due", "pending": "sent_at IS NULL AND due <= now() AND created_at > '2020-01-01'"`
	for name, c := range map[string]struct{ alter, settings, again, items string }{
		"moved long after its creation": {longAgo, markedRows, setBack, "4"},
		"the oldest, a clock behind":    {clockBehind, markedRows, setBack + ` WHERE id = 1`, "4"},
		"deleted, a clock behind":       {clockBehind, deletedRows, saveAgain, "4"},
		"deleted, a clock ahead":        {clockAhead, deletedRows, saveAgain, "4"},
		"scheduled":                     {scheduled, markedRows, setBack, "4"},
		"with a new due time":           {`ALTER TABLE outbox ADD due timestamptz DEFAULT now()`, markedRows + dueTime, setBack + `, due = now()`, "4"},
		"with a new time":               {"", markedRows, setBack + `, created_at = now() WHERE id > 1`, "2#2? 3#2? 4"},
		"with a new payload":            {"", markedRows, changed, "2#2? 4"},
		"without a time":                {withoutTime, markedRows, middle, "2#2? 4"},
		"all, without a time":           {withoutTime, markedRows, setBack, "1#2? 2#2? 3#2? 4"},
		"two columns, without a time":   {withoutTime + `;` + twoColumns, markedRows, middle, "(a,2)#2? (a,4)"},
		"the time is dropped":           {"", markedRows, withoutTime + `;` + middle, "2#2? 4"},
		"new, without a time":           {withoutTime, markedRows, newestAgain, "3#2? 4"},
		"new, in the same second":       {wholeSeconds, markedRows, newestAgain, "3#2? 4"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "scheduled" && name != "new, without a time" {
				pgtest.Long(t)
			}
			w := afterThreeRows(t, c.alter, c.settings)
			w.adds(c.again+`; SELECT emit('a', 4)`, c.items)
			w.holds(0, "")
			w.has(`SELECT count(*) FROM outbox WHERE sent_at IS NULL`, "0")
		})
	}
}

// The new rows have the time of their transaction, which began just before the old rows were moved.
func TestRestartInAnOldTransactionLosesNoRow(t *testing.T) {
	w := outbox(t).plain()
	w.exec(threeRows)
	tx, err := w.app.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	w.empty()
	if _, err := tx.Exec(t.Context(), rewind+threeRows); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.empty()
	w.holds(2, "key_version: 2")
	w.configure(deletedRows+secondVersion, "")
	w.sends("1 2 3 1 2 3")
}

func TestRowUnderAnEarlierKeyVersion(t *testing.T) {
	const allNew = "@2:1 @2:2 @2:3"
	const allDoubtful = "@2:1#2? @2:2#2? @2:3#2?"
	for name, c := range map[string]struct{ alter, settings, again, items string }{
		"set back":                  {"", markedRows, setBack, ""},
		"set back, carefully":       {"", markedRows + carefully, setBack, ""},
		"set back, a clock ahead":   {clockAhead, markedRows, setBack, ""},
		"set back, scheduled":       {scheduled, markedRows, setBack, ""},
		"set back and changed":      {"", markedRows, setBack + `, payload = '{}'`, allDoubtful},
		"set back, without a time":  {withoutTime, markedRows, setBack, allDoubtful},
		"set back, items removed":   {"", markedRows, removeItems + setBack, allDoubtful},
		"set back, only updated_at": {`ALTER TABLE outbox RENAME created_at TO updated_at`, markedRows, setBack + `, updated_at = now()`, allDoubtful},
		"saved again":               {"", deletedRows, saveAgain, ""},
		"new":                       {"", markedRows, rewind + threeRows, allNew},
		"new, items removed":        {"", markedRows, removeItems + rewind + threeRows, allNew},
		"new, without a time":       {withoutTime, markedRows, rewind + `SELECT emit('a', 1), emit('a', 7)`, "@2:1#2? @2:2"},
		"deleted, without a time":   {withoutTime, deletedRows, rewind + threeRows, allNew},
		"deleted, whole seconds":    {wholeSeconds, deletedRows, rewind + threeRows, allNew},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "set back" {
				pgtest.Long(t)
			}
			w := afterThreeRows(t, c.alter, c.settings)
			w.configure(c.settings+secondVersion, "")
			w.adds(c.again, c.items)
			w.holds(0, "")
		})
	}
}

func TestRowIsRecognisedUnderAnyKeyVersion(t *testing.T) {
	w := afterThreeRows(t, "", markedRows)
	w.adds(newestAgain, "3#2?")
	w.adds(setBack, "")
	w.adds(newestAgain, "3#3?")

	w.exec(`SELECT weir.configure_outbox_tables('{}', true)`)
	w.configure(markedRows+`, "key_version": 20260101, "database": "eu"`, "")
	w.adds(setBack+`; SELECT emit('a', 4)`, "eu/@20260101:4")
	w.configure(markedRows+`, "key_version": 20260202`, "")
	w.adds(setBack+`; SELECT emit('a', 5)`, "@20260202:5")
	w.holds(0, "")
}

func TestRowWithSeveralItemsComesAgain(t *testing.T) {
	const threeItems = `}, {` + eventsItem + `, "name": "count", "suffix": "/count", "payload": "'{}'"}, {` +
		eventsItem + `, "name": "own", "subject_ref": "'own'", "payload": "'{}'"`
	const forgetCounts = `
WITH o AS (DELETE FROM weir.outbox WHERE subject_ref LIKE '%/count' RETURNING id) DELETE FROM weir.deliveries WHERE id IN (TABLE o);
DELETE FROM weir.removed_items;`
	w := afterThreeRows(t, "", markedRows)
	w.configure(markedRows, threeItems)
	w.adds(setBack, "1/count own 2/count 3/count") // only the items that the rows lack
	w.adds(setBack, "")
	w.adds(setBack+`, payload = '{"n": 0}' WHERE id = 1`, "1#2?")
	w.adds(setBack+`, created_at = now() WHERE id = 2`, "2#2? 2/count#2?")

	// With its old identifier, a consumer might drop the forgotten item.
	w.adds(forgetCounts+newestAgain, "3#2? 3/count#2?")
	w.adds(setBack+` WHERE id = 3`, "")
	w.holds(0, "")
}

func TestRenamedSequenceIsStillWatched(t *testing.T) {
	for name, between := range map[string]string{"restarted at once": `SELECT`, "after more rows": threeRows} {
		t.Run(name, func(t *testing.T) {
			w := afterThreeRows(t, "", deletedRows)
			w.exec(`ALTER SEQUENCE outbox_id_seq RENAME TO numbers;` + between)
			w.empty()
			w.forget()
			w.adds(`SELECT setval('numbers', 1, false), emit('a', 1)`, "")
			w.holds(1, "sequence was restarted")
		})
	}
}
