package subscription

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// These tests defend two rules: a sent row that comes again sends nothing and stops nothing, and no new row under an
// old key is lost.

const (
	deletedRows = plainSettings
	markedRows  = plainSettings + `, "pending": "sent_at IS NULL", "set": "sent_at = clock_timestamp()"`
	// carefully keeps the usual move from trying.
	carefully = `, "order_by": "id, tenant"`

	withoutTime  = `ALTER TABLE outbox DROP created_at`
	clockAhead   = `ALTER TABLE outbox ALTER created_at SET DEFAULT now() + '30 s'`
	clockBehind  = `ALTER TABLE outbox ALTER created_at SET DEFAULT now() - interval '8 h'` // local times, taken for UTC
	twoColumns   = `ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ADD PRIMARY KEY (tenant, id)`
	withTextKeys = `ALTER TABLE outbox ALTER id DROP IDENTITY; ALTER TABLE outbox ALTER id TYPE text, ALTER id SET DEFAULT clock_timestamp()::text`

	threeRows = `SELECT emit('a', 1), emit('a', 2), emit('b', 3);`
	setBack   = `UPDATE outbox SET sent_at = NULL`
	saveAgain = `INSERT INTO outbox OVERRIDING SYSTEM VALUE TABLE copies`
	rewind    = `DELETE FROM outbox; SELECT setval('outbox_id_seq', 1, false);`
)

// afterThreeRows returns the table for high volume, changed by alter, once three rows were moved. public.copies has them.
func afterThreeRows(t *testing.T, alter, settings string) outboxWorld {
	w := outbox(t).plain()
	w.exec(`ALTER TABLE outbox ADD sent_at timestamptz;` + alter)
	w.configure(settings, "")
	w.exec(threeRows + `CREATE TABLE copies AS TABLE outbox`)
	w.empty()
	return w
}

// forget removes all items, and keeps no identity.
func (w outboxWorld) forget() {
	w.exec(`WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox; DELETE FROM weir.removed_items`)
}

func TestSetBackRowAndRestartAreToldApart(t *testing.T) {
	w := afterThreeRows(t, "", markedRows)
	w.exec(`UPDATE outbox SET sent_at = NULL; SELECT emit('a', 4)`)
	w.sends("1 2 3 4")
	w.forget()
	w.exec(rewind + threeRows + threeRows)
	w.sends("")
	w.holds(2, "key_version: 2")
}

func TestSentRowThatComesAgainStopsNothing(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct{ alter, settings, again string }{
		"the oldest":         {"", markedRows, setBack + ` WHERE id = 1`},
		"the newest":         {"", markedRows, setBack + ` WHERE id = 3`},
		"a clock behind":     {clockBehind, markedRows, setBack + ` WHERE id > 1`},
		"all":                {"", markedRows, setBack},
		"a clock ahead":      {clockAhead, markedRows, setBack + ` WHERE id = 2`},
		"after a clean-up":   {"", markedRows, `DELETE FROM outbox WHERE id < 3;` + setBack},
		"text keys":          {withTextKeys, markedRows, setBack},
		"two columns":        {twoColumns, markedRows, setBack},
		"deleted":            {"", deletedRows, saveAgain},
		"deleted, text keys": {withTextKeys, deletedRows, saveAgain},
	} {
		t.Run(name, func(t *testing.T) {
			w := afterThreeRows(t, c.alter, c.settings)
			w.exec(c.again + `; SELECT emit('a', 4), emit('b', 5)`)
			w.sends("1 2 3 4 5")
			w.holds(0, "")
			w.has(`SELECT count(*) FROM outbox WHERE sent_at IS NULL`, "0")
		})
	}
}

func TestSetBackRowWhoseItemIsGone(t *testing.T) {
	w := afterThreeRows(t, "", markedRows)
	w.sends("1 2 3")
	const setBackOne = setBack + ` WHERE id = 3;`
	const items = `SELECT array_agg(subject_ref || ' ' || state ORDER BY id) FROM weir.items`
	w.exec(setBackOne + `SELECT emit('b', 4)`)
	w.empty()
	w.has(items, `{"public.outbox:3 pending","public.outbox:4 pending"}`)
	w.has(`SELECT string_agg(subject_ref, ' ') FROM weir.outbox JOIN weir.removed_items USING (identity)`, "public.outbox:3") // its claim bars it

	w.forget()
	w.exec(setBackOne + `SELECT emit('b', 5)`)
	w.empty()
	w.has(items, `{"public.outbox:3 pending","public.outbox:5 pending"}`) // with its old identifier
}

func TestRestartIsNoticedWithoutIdentities(t *testing.T) {
	pgtest.Long(t)
	const truncate = `TRUNCATE outbox RESTART IDENTITY;`
	const otherRows = `SELECT emit('a', 7), emit('a', 8), emit('b', 9);`
	for name, c := range map[string]struct{ alter, settings, restart, sent string }{
		"fewer rows":               {"", deletedRows, rewind + `SELECT emit('a', 1), emit('b', 2)`, "1 2"},
		"equal rows":               {"", deletedRows, rewind + threeRows, "1 2 3"},
		"more rows":                {"", deletedRows, rewind + threeRows + otherRows, "1 2 3 7 8 9"},
		"without a time":           {withoutTime, deletedRows, rewind + threeRows, "1 2 3"},
		"backdated":                {`ALTER TABLE outbox ALTER created_at SET DEFAULT '2020-01-01'`, deletedRows, rewind + otherRows, "7 8 9"},
		"carefully":                {"", deletedRows + carefully, rewind + threeRows, "1 2 3"},
		"rewound once more":        {"", deletedRows, rewind + `SELECT emit('a', 1), emit('b', 2), setval('outbox_id_seq', 3, false)`, "1 2"},
		"marked":                   {"", markedRows, rewind + threeRows, "1 2 3"},
		"marked, old rows stay":    {"", markedRows, `DELETE FROM outbox WHERE id < 3; SELECT setval('outbox_id_seq', 1, false), emit('a', 7), emit('b', 8)`, "7 8"},
		"marked, without a time":   {withoutTime, markedRows, rewind + otherRows, "7 8 9"},
		"marked, nothing to go by": {withoutTime, markedRows, truncate + threeRows, "1 2 3"},
	} {
		t.Run(name, func(t *testing.T) {
			w := afterThreeRows(t, c.alter, c.settings)
			w.forget()
			w.exec(c.restart)
			w.mover.mover.pageSize = 1 // the first page doesn't have the highest key
			w.sends("")
			w.holds(2, "subscriptions.events.key_version: 2")

			w.exec(`SELECT setval('outbox_id_seq', 100)`) // the held rows still have old keys
			w.retryHeld()
			w.sends("")

			w.configure(c.settings+`, "key_version": 2`, "")
			w.sends(c.sent)
			w.holds(0, "")
		})
	}
}

// The sequence shows nothing of these restarts, and the new rows equal the old ones.
func TestNewRowIsNeverTakenForAnOldOne(t *testing.T) {
	const later = clockAhead + `;` // stands for the time that has passed
	const twoRows = `SELECT emit('a', 1), emit('a', 2);`
	const crash = `SELECT setval('outbox_id_seq', 33)` // it skips up to 32 values
	const lastKeyAgain = `DELETE FROM outbox; SELECT setval('outbox_id_seq', 2); SELECT emit('b', 3)`
	const laterAndBehind = `ALTER TABLE outbox ALTER created_at SET DEFAULT now() - interval '7 h';`
	const unknownHeight = `UPDATE weir.outbox_tables SET moved_keys = jsonb_set(moved_keys, '{highest}', '0');` // as beside an old snapshot
	const draft = `INSERT INTO outbox (id, tenant, kind, payload, created_at, sent_at) OVERRIDING SYSTEM VALUE
		VALUES (0, 'a', 'never pending', '{}', now() - interval '1 day', now());`
	for name, c := range map[string]struct{ alter, settings, restart, sent string }{
		"after a crash":                 {"", deletedRows, later + rewind + twoRows + crash, "1 2"},
		"after a crash, without a time": {withoutTime, deletedRows, rewind + twoRows + crash, "1 2"},
		"after a crash, marked":         {"", markedRows, later + rewind + twoRows + crash, "1 2"},
		"marked, without a time":        {withoutTime, markedRows, rewind + threeRows, "1 2 3"},
		"an unsent row stays":           {"", markedRows, later + rewind + draft + threeRows, "1 2 3"},
		"only the last key":             {"", deletedRows, later + lastKeyAgain, "3"},
		"older marked rows stay":        {"", markedRows, newestAgain, "3"},
		"they stay, a clock behind":     {clockBehind, markedRows, laterAndBehind + newestAgain, "3"},
		"a clock behind":                {clockBehind, deletedRows, laterAndBehind + rewind + threeRows, "1 2 3"},
		"a clock behind, marked":        {clockBehind, markedRows, laterAndBehind + rewind + threeRows, "1 2 3"},
		"an unknown height":             {withoutTime, deletedRows, unknownHeight + rewind + twoRows, "1 2"},
		"two columns":                   {twoColumns, markedRows, later + rewind + threeRows, "1 2 3"},
	} {
		t.Run(name, func(t *testing.T) {
			w := afterThreeRows(t, c.alter, c.settings)
			w.exec(c.restart)
			w.empty()
			w.retryHeld()
			w.empty()

			w.configure(c.settings+`, "key_version": 2`, "")
			w.sends("1 2 3 " + c.sent)
		})
	}
}

// The first new row has a key that no old row had, so it is moved and marked. That is no evidence for the second.
func TestMarkedNewRowDoesNotPassForAnOldOne(t *testing.T) {
	w := outbox(t).plain()
	w.exec(`ALTER TABLE outbox ADD sent_at timestamptz;` + withoutTime)
	w.configure(markedRows, "")
	w.exec(`SELECT nextval('outbox_id_seq'); SELECT emit('a', 2)`)
	w.empty()
	w.adds(rewind+`SELECT emit('b', 1), emit('a', 2)`, "1 2#2?")
}

// With key_version, such a row would be billed a second time.
func TestSentRowThatMayBeNewIsHeldWithBothCures(t *testing.T) {
	w := afterThreeRows(t, withoutTime, deletedRows)
	w.exec(saveAgain + ` ORDER BY id DESC LIMIT 1; SELECT emit('b', 4), emit('c', 5)`)
	w.empty()
	w.has(`SELECT bool_and(error LIKE '%If this is that row%If it is a new event%set key %created_at' AND error NOT LIKE '%key_version%')
	         FROM weir.held_rows`, "true")

	w.exec(`DELETE FROM outbox WHERE id <= 3`)
	w.retryHeld()
	w.sends("1 2 3 5 4")
	w.holds(0, "")
}

func TestLowKeyIsNoRestart(t *testing.T) {
	const insert = `INSERT INTO outbox (id, tenant, kind, payload) OVERRIDING SYSTEM VALUE VALUES `
	for name, settings := range map[string]string{"deleted": deletedRows, "marked": markedRows, "carefully": deletedRows + carefully} {
		t.Run(name, func(t *testing.T) {
			w := afterThreeRows(t, "", settings)
			w.forget()
			commit := w.open(`SELECT emit('c', 4)`)
			w.exec(`SELECT nextval('outbox_id_seq'), emit('a', 6)`)
			w.sends("6")
			commit()
			w.exec(insert + `(5, 'a', 'drawn long ago', '{"n": 5}'), (1000, 'a', 'never drawn', '{"n": 1000}')`)
			w.sends("4 5 1000")
			w.exec(`SELECT emit('a', 7)`)
			w.sends("7")
			w.holds(0, "")
		})
	}
}

func TestRestartIsNoticedByAnEntryThatWasAddedAgain(t *testing.T) {
	w := afterThreeRows(t, "", deletedRows)
	w.exec(`SELECT weir.configure_outbox_tables('{}', true);` + rewind + threeRows)
	w.configure(deletedRows, "")
	w.empty()
	w.holds(2, "key_version: 2")
}

// An application's tests empty all tables between their cases.
func TestTruncatedOutboxStartsOver(t *testing.T) {
	w := afterThreeRows(t, "", deletedRows)
	w.exec(`TRUNCATE outbox, weir.outbox, weir.deliveries RESTART IDENTITY CASCADE; SELECT emit('a', 7)`)
	w.sends("7")
}

// Only the application knows this sequence, so an equal row may be a new one.
func TestEqualRowUnderAnUnknownSequenceIsHeld(t *testing.T) {
	const hidden = `ALTER TABLE outbox ALTER id DROP IDENTITY; CREATE SEQUENCE outbox_id_seq;
		CREATE FUNCTION public.draw() RETURNS bigint LANGUAGE sql AS $$SELECT nextval('public.outbox_id_seq')$$;
		ALTER TABLE outbox ALTER id SET DEFAULT public.draw()`
	w := afterThreeRows(t, hidden, deletedRows)
	w.exec(rewind + threeRows)
	w.empty()
	w.holds(2, "own-outbox.md#each-row-needs-a-new-key")
}

// Beside an old snapshot, a move seldom writes to weir.outbox_tables.
func TestRestartIsNoticedAfterAMoveBesideDeadRows(t *testing.T) {
	w := outbox(t).plain()
	w.exec(threeRows)
	for range 3 { // on a busy machine, a move may have time for only one row
		w.exec(`SELECT weir.move_searched('events', 1000, NULL, NULL, NULL, 0, 0, true, '{}') WHERE EXISTS (SELECT FROM outbox)`)
	}
	w.exec(rewind + threeRows)
	w.sends("1 2 3")
	w.holds(2, "key_version: 2")
}
