// Package follow makes a database agree with usage.tables and usage.customers_query, and reports where it doesn't.
//
//	settings ──weir.configure──▶ triggers ──weir.record_changes──▶ weir.usage
//	                                                 └──▶ weir.waiting_usage ──Upkeep, or a person─────────┘
//
// SQL functions do the work, so another migration tool can apply the same settings. docs/billing/following.md has the rules.
//
// # Invariants
//
//   - A change is recorded or set aside in its own transaction. A trigger fails no write, and takes no transaction id
//     unless a relay may have changed its rows behind its snapshot.
//   - No object depends on a column of the application's, and only the triggers are in its schemas.
//   - The key of a sum's usage names its row, so weir.catch_up can compare a table with weir.usage without a lock.
//   - A refund or a move takes only what was billed for its row, from those who were billed. Where the row can't tell
//     that, weir.row_shares does. Where neither can, the change waits.
//   - A trigger reads neither weir.usage nor weir.row_shares, and a lookup gives way to a lock. Upkeep does the rest.
//     Its work follows the changes and the running rows, but for one reading of weir.usage after new settings.
//   - weir takes a charge back by itself only for the same row: the same primary key, time of day and value. Any other
//     row that follows a deleted one of its tenant and time goes by the table's setting reinserted, or waits for it.
//   - A trigger notes deletions in weir.deleted_rows, but never reads them. So it bills a new row in advance, unless its
//     key is in weir.billed_rows, and a relay takes back what the row replaces. No aggregation pass counts the row
//     before that: see weir.doubted_transactions. The relay reads the table for rows that no trigger has seen go.
//   - Nobody pays for a change that looks like a data migration while weir asks: a rise waits, and a fall is refunded.
//
// SERIALIZABLE transactions that write and correct invalid rows at the same time may conflict in weir.waiting_usage.
package follow
