package subscription

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/inserted"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// snapshotWorld has a mover that hears of new rows from a real slot, but only when the test lets it.
type snapshotWorld struct {
	outboxWorld
	feed    *inserted.Feed
	state   *inserted.State
	counter *pageCounter
}

// streaming joins the mover to a slot.
func (w outboxWorld) streaming() snapshotWorld {
	s := snapshotWorld{
		outboxWorld: w,
		feed:        inserted.NewFeed(),
		state:       &inserted.State{History: w.text("SELECT " + machine.HistorySQL), Streaming: true},
		counter:     &pageCounter{db: w.relay},
	}
	w.exec(`SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')`)
	w.mover.mover.db = s.counter
	w.mover.Join(inserted.Source{Feed: s.feed, State: func() inserted.State { return *s.state }})
	return s
}

// ownOutbox has a server to itself, so that no other test's transaction ends while it counts.
func ownOutbox(t testing.TB) outboxWorld {
	return withOutbox(t, pgtest.Installed(t, map[string]string{"autovacuum": "off"}).URL("postgres"))
}

// hear passes on what was committed since the last call.
func (w snapshotWorld) hear() {
	w.Helper()
	messages, err := fetch.Values[[]byte](w.Context(), w.app, "read the slot", `
SELECT data FROM pg_logical_slot_get_binary_changes(current_database(), NULL, NULL,
                                                    'proto_version', '1', 'binary', 'true', 'publication_names', 'weir_inserts')`)
	if err != nil {
		w.Fatal(err)
	}
	for _, message := range messages {
		w.feed.Message(message)
	}
}

// bloat leaves dead rows in the table and in weir.outbox_tables, which an old transaction keeps.
func (w snapshotWorld) bloat(removeRows string) {
	w.open(`SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id()`)
	w.exec(`SELECT emit('old', 0) FROM generate_series(1, 8000)`)
	w.exec(removeRows + `; DO $$ BEGIN FOR n IN 1..500 LOOP UPDATE weir.outbox_tables SET items = 0; END LOOP; END $$`)
	w.hear()
	for range 5 { // to find the table bloated, to learn its key, to begin an epoch, and to look for drafts
		w.search()
	}
}

// search makes a search due, and then puts the next one off for the rest of the test.
func (w snapshotWorld) search() {
	w.mover.mover.announcements.pause = 0
	w.empty()
	w.mover.mover.announcements.pause = time.Hour
}

// pagesOfAMove moves one new row.
func (w snapshotWorld) pagesOfAMove(n int) int64 {
	w.Helper()
	w.exec(`SELECT emit('a', ` + strconv.Itoa(n) + `)`)
	w.hear()
	w.counter.pages = 0
	if done := w.moveOnce(); done.Items != 1 {
		w.Fatalf("the move of row %d: %+v", n, done)
	}
	return w.counter.pages
}

// pageCounter is a DB that counts the pages of tables and indexes that its transactions read, except the catalog's.
type pageCounter struct {
	db           DB
	pages        int64
	transactions int
}

const pagesSQL = `SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint FROM pg_class WHERE oid >= 16384`

func (c *pageCounter) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	tx, err := c.db.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	before, err := fetch.Value[int64](ctx, tx, "count pages", pagesSQL)
	c.pages -= before
	c.transactions++
	return countedTx{Tx: tx, counter: c}, err
}

type countedTx struct {
	pgx.Tx
	counter *pageCounter
}

func (tx countedTx) Commit(ctx context.Context) error {
	after, err := fetch.Value[int64](ctx, tx, "count pages", pagesSQL)
	if err != nil {
		return err
	}
	tx.counter.pages += after
	return tx.Tx.Commit(ctx)
}

const partitionedSQL = `
DROP TABLE outbox;
CREATE TABLE outbox (id serial, tenant varchar(9), kind text, payload jsonb, at timestamptz DEFAULT now(),
                     PRIMARY KEY (id, at, tenant)) PARTITION BY RANGE (at);
CREATE TABLE outbox_rest PARTITION OF outbox DEFAULT`

func TestOldSnapshotDoesNotSlowAMove(t *testing.T) {
	for name, c := range map[string]struct {
		setUp      func(outboxWorld)
		removeRows string
		table      string
	}{
		"marked":  {func(outboxWorld) {}, `UPDATE event_outbox SET status = 'sent'`, "event_outbox"},
		"deleted": {func(w outboxWorld) { w.plain() }, `DELETE FROM outbox`, "outbox"},
		"partitioned": {func(w outboxWorld) {
			pgtest.Long(w)
			w.plain().exec(partitionedSQL)
			w.configure(plainSettings, "")
		}, `DELETE FROM outbox`, "outbox"},
	} {
		t.Run(name, func(t *testing.T) {
			table := ownOutbox(t)
			c.setUp(table)
			w := table.streaming()
			w.pagesOfAMove(1)
			before := w.pagesOfAMove(2)
			w.bloat(c.removeRows + `; ANALYZE ` + c.table)             // as autovacuum does, while no row is pending
			w.exec(`UPDATE weir.outbox_tables SET emptied_at = now()`) // as another relay's move does
			w.pagesOfAMove(3)
			after := w.pagesOfAMove(4)
			t.Logf("a move reads %d pages, and %d beside an old snapshot", before, after)
			if after > 2*before {
				t.Error("that is more than twice as many")
			}

			w.counter.pages = 0
			w.state.Streaming = false
			w.state.Standby = true
			w.empty()
			if w.counter.pages > 10 {
				t.Errorf("a look of the relay that doesn't stream reads %d pages", w.counter.pages)
			}
			w.exec(`UPDATE weir.outbox_tables SET emptied_at = now() - interval '11 s'`)
			w.search()
			w.has(`SELECT items FROM weir.outbox_tables`, "2") // the counts have only waited
			w.sends("1 2 3 4")
		})
	}
}

// Whatever becomes of the stream's hints, no row is lost, and none passes an earlier one of its key.
func TestAnnouncedRowsKeepTheOrder(t *testing.T) {
	w := ownOutbox(t).plain().streaming()
	w.bloat(`DELETE FROM outbox`)
	miss := func() { w.exec(`SELECT pg_replication_slot_advance(current_database(), pg_current_wal_lsn())`) }
	sendsAfter := func(sql, want string) {
		t.Helper()
		w.exec(sql)
		w.hear()
		w.sends(want)
		w.search()
	}

	// A low id commits late.
	commit := w.open(`SELECT emit('a', 1)`)
	sendsAfter(`SELECT emit('b', 0)`, "0")
	commit()
	w.exec(`SELECT emit('a', 2)`)
	w.sends("") // neither is announced yet
	sendsAfter(`SELECT emit('a', 3)`, "1 2 3")

	// A new stream begins after a commit.
	w.exec(`SELECT emit('a', 4)`)
	miss()
	w.feed.Message(nil)
	sendsAfter(`SELECT emit('a', 5)`, "4 5")

	// That commit becomes visible only after the new stream's first search, as with a synchronous standby.
	commit = w.open(`SELECT emit('a', 6)`)
	w.feed.Message(nil)
	w.search()
	w.search()
	commit()
	miss()
	sendsAfter(`SELECT emit('a', 7)`, "6 7")

	// Another relay releases a held line.
	sendsAfter(`INSERT INTO outbox (tenant, kind, payload) VALUES ('a', 'bad', '[]'); SELECT emit('a', 8)`, "")
	sendsAfter(`SELECT emit('a', 9), emit('b', 0)`, "0")
	sendsAfter(`DELETE FROM outbox WHERE kind = 'bad'; DELETE FROM weir.held_rows; SELECT emit('a', 10)`, "8 9 10")

	// A transaction has more rows than a list takes.
	sendsAfter(`SELECT emit('a', 11); SELECT emit('gone', 0) FROM generate_series(1, 5001); SELECT emit('a', 12);
		DELETE FROM outbox WHERE tenant = 'gone'`, "11 12")

	// The stream hangs.
	w.state.Lag = time.Hour
	w.exec(`SELECT emit('a', 13)`)
	w.sends("13")
}

func TestNoRowPassesADraftThatBecamePending(t *testing.T) {
	const draft = `SELECT emit('a', 1); UPDATE event_outbox SET status = 'draft' WHERE status = 'pending'`
	const markRows = `UPDATE event_outbox SET status = 'sent' WHERE status = 'pending'`
	for name, prepare := range map[string]func(snapshotWorld){
		"older than the snapshot": func(w snapshotWorld) {
			w.exec(draft)
			w.bloat(markRows)
		},
		"far from the table's end": func(w snapshotWorld) {
			pgtest.Long(w)
			w.exec(`ALTER TABLE event_outbox SET (fillfactor = 10);` + draft + `;
				INSERT INTO event_outbox (event_id, aggregate_id, event_type, payload, status)
				SELECT gen_random_uuid(), gen_random_uuid(), repeat('x', 500), '{}', 'sent' FROM generate_series(1, 8200)`)
			w.bloat(markRows)
		},
		"beyond the inspection's first steps": func(w snapshotWorld) {
			w.exec(`INSERT INTO event_outbox (event_id, aggregate_id, event_type, payload, status)
				SELECT gen_random_uuid(), gen_random_uuid(), repeat('x', 1500), '{}', 'sent' FROM generate_series(1, 6000);` + draft)
			w.bloat(markRows)
			for range 10 {
				w.search()
			}
		},
		"announced": func(w snapshotWorld) {
			w.bloat(markRows)
			w.exec(draft)
			w.hear()
			w.search()
			w.sends("")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := ownOutbox(t).streaming()
			prepare(w)
			w.exec(`UPDATE event_outbox SET status = 'pending' WHERE status = 'draft'; SELECT emit('a', 2)`)
			w.hear()
			w.sends("1 2")
		})
	}
}

func TestDraftsAreToldFromMarkedRows(t *testing.T) {
	w := outbox(t)
	w.exec(`SELECT emit('a', n) FROM generate_series(1, 3) n;
		UPDATE event_outbox SET status = 'draft' WHERE payload ->> 'n' = '2';
		UPDATE event_outbox SET status = 'sent', sent_at = now(), attempts = 1 WHERE payload ->> 'n' = '3'`)
	for settings, want := range map[string]string{
		``: "{2}",
		`, "set": "sent_at=now(),\"status\"='sent'::text"`:                         "{2}",
		`, "pending": "sent_at IS NULL AND attempts < 9"`:                          "{}",
		`, "pending": "sent_at IS NULL"`:                                           "{}",
		`, "pending": "attempts = 0 AND status <> 'draft'", "set": "attempts = 1"`: "{2}",
		`, "set": "status = 'se' || 'nt'"`:                                         "{2,3}",
		`, "set": null`:                                                            "{2,3}",
	} {
		w.configure(settings, "")
		draft := w.text(`SELECT coalesce(weir.draft_sql(t), 'false') FROM weir.outbox_tables t`)
		w.has(`SELECT ARRAY(SELECT payload ->> 'n' FROM event_outbox WHERE `+draft+` ORDER BY 1)`, want)
	}
}

// The WAL has a commit that waits for a standby, and its row isn't visible yet.
func TestAnnouncedRowIsKeptUntilItIsVisible(t *testing.T) {
	pgtest.Long(t)
	server := pgtest.Installed(t, map[string]string{"autovacuum": "off", "synchronous_standby_names": "absent", "synchronous_commit": "local"})
	w := withOutbox(t, server.URL("postgres")).plain().streaming()
	w.bloat(`DELETE FROM outbox`)
	committed := make(chan error, 1)
	go func() {
		_, err := w.app.Exec(t.Context(), `SET LOCAL synchronous_commit = on; SELECT emit('a', 1)`)
		committed <- err
	}()
	const waiting = ` FROM pg_stat_activity WHERE wait_event = 'SyncRep'`
	pgtest.Eventually(t, time.Minute, func() bool { return w.text(`SELECT count(*)`+waiting) == "1" })
	w.hear()
	w.sends("")
	w.exec(`SELECT pg_cancel_backend(pid)` + waiting)
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	w.exec(`SELECT emit('a', 2)`)
	w.hear()
	w.sends("1 2")
}

// Only the relay knows that the setting home differs. And the server may change before the relay notices.
func TestMoverWaitsForItsRelaysHome(t *testing.T) {
	w := outbox(t)
	var state inserted.State
	w.mover.Join(inserted.Source{Feed: inserted.NewFeed(), State: func() inserted.State { return state }})
	w.exec(`SELECT emit('a', 1)`)
	w.sends("")
	state.History = "1/00000001/1"
	w.sends("")
	state.History = w.text("SELECT " + machine.HistorySQL)
	w.sends("1")
}
