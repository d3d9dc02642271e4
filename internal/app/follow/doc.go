// Package follow makes a database agree with usage.tables and usage.customers_query, and reports where it doesn't.
//
//	settings ──weir.configure──▶ triggers ──weir.record_changes──▶ weir.usage
//	                                                 └──▶ weir.waiting_usage ──weir.catch_up, or a person──┘
//
// SQL functions do the work, so another migration tool can apply the same settings. docs/following.md has the rules.
//
// # Invariants
//
//   - A change is recorded or set aside in its own transaction. A trigger fails no write, and takes no transaction id.
//   - No object depends on a column of the application's, and only the triggers are in its schemas.
//   - The key of a sum's usage names its row, so weir.catch_up can compare a table with weir.usage without a lock.
//   - A trigger never reads weir.usage. Where a lookup came too early, or after a parent had moved, Upkeep corrects it.
//   - What may have been billed before is never billed without a person.
//
// SERIALIZABLE transactions that write and correct invalid rows at the same time may conflict in weir.waiting_usage.
package follow
