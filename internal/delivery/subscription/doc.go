// Package subscription turns the new rows of an application's table into items of the outbox, each
// once, without a change in the code that writes them.
//
// A subscription has one of two forms. In a table with a mark, rows stay as they are, and a cursor passes them. An outbox
// table is emptied: see the last section. Both have a Follower, a Status, and held rows.
//
// A column's default marks each row with the transaction that wrote it. The view weir.subscription_NAME says which item
// a row becomes. A cut is one transaction with two steps:
//
//	weir.subscription_NAME ──── stage ───▶ weir.staged_rows ──── enqueue ───▶ weir.outbox
//	                              │
//	                      weir.subscriptions
//
// The cursor is a snapshot, as in package count: a row is new if the cut's snapshot shows it and the cursor's didn't.
// So a transaction may take as long as it likes. Staging reads only the keys of the rows. That keeps a row whose mapping
// fails from stopping the cursor, and lets a large transaction become items page by page.
//
// # Invariants
//
//   - Each row that the cursor has passed is staged, or enqueued, or counted as skipped.
//   - A row that is deleted too early, or copied or changed too late, is in weir.escaped_rows: weir.subscribe creates
//     the triggers that record it.
//   - Of several relays, one cuts: it holds the lock on the cursor's row from before it reads the cursor until it commits.
//   - Rows become items in the order of the cuts that staged them, and within a cut in the order of their keys. Only a
//     row that is held comes later.
//
// # Failure
//
// A cut that dies is rolled back, and the next one finds the same rows. If a failover loses a cut, its items come again
// with the same identities. A row that can't become an item is held with the server's error, and tried again every
// minute. After a dump, the transaction ids of the rows mean something else: there a cut refuses to work.
//
// # The view
//
//   - Several items. The view may have several rows with the same key, such as one for each lane. They become items
//     together.
//   - Joins. The view may join other tables. Their rows make no items.
//   - Order. If keys rise, as those of a sequence do, a row that committed before another one was written becomes an
//     item first. Only a held row comes later.
//
// # Outbox tables
//
// There is no cursor: the table says which rows are pending, and weir.outbox_tables has the settings. A move is one
// statement, whose parts are in migrations/schema/functions/outbox_tables. README.md describes the four ways in which a move
// finds its rows, and the words that they use. The usual move takes all of its rows or none. The other ways are careful:
//
//	pending rows ──page──▶ lock ──▶ enqueue ──▶ mark or delete        the WAL, or the interval, wakes a follower
//	      ▲                  │ locked   │ error      │ error
//	      └─ lines left out ─┴──────────┴────────────┴──▶ weir.held_rows
//
// Its invariants:
//
//   - A row stops being pending in the transaction that enqueues its items, and they are made from the version of the row
//     that this transaction has locked.
//   - Of several relays, one moves: it holds weir.move_lock from before it reads the page.
//   - A row leaves only with new items, or with items that are there already, or because the settings let it go.
//   - No relay moves a row before the entry has had the items that the relay's own settings ask for.
//   - Where keys may recur, an item counts as a row's own only if it has the row's payload and creation time.
//   - A packed item counts as a live one does.
//   - No row is moved once weir.sequence_restarted has seen its sequence give a key again, until key_version changes.
//   - No row is moved before a visible, pending row with its order_key that comes earlier. Beside many dead rows, a
//     row that became pending after a backlog was listed comes after that backlog. And a move of announced rows knows a row
//     only as it was inserted or inspected: one that loses its mark counts from the next search on.
//   - A move never waits for a row's lock, waits 100 ms for any other, and needs no word from the relay to commit.
//
// A lane may run a move and claim its items in one transaction: see handovers.go.
//
// A move that dies is rolled back, and its rows are still pending. If a failover loses a move, its items come again with
// the same identities. An error in the condition or the order stops all rows.
package subscription
