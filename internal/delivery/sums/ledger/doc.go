// Package ledger reads what a lane has sent: for whom, on which meter, and what has become of it. It writes nothing,
// and asks no provider.
//
// An entry is named by its database and id. Its identity is the same in all databases. The databases are authoritative
// for the items, and the lane's Records for what a payload counts for.
//
//	items ────Selection──► Part.Each ──┬─► Ledger.Read      whole periods, for invoices
//	                                   └─► Ledger.Changes   what isn't confirmed yet, for hourly sums
//	windows ──Windows────► Part.EachWindow
//
// Both ways end in a Total, which has the formulas.
//
// # Invariants
//
//   - An item that may have been sent is read by the mapping of its first attempt.
//   - A cancellation finds its usage in any database.
//   - An item that several databases have counts once: see Ledger.Read and Ledger.FindTwins.
//   - A packed item is read like any other. Ledger.Read returns the items that earlier releases have merged as if they were still there.
//   - A reader that asks for Runs gets the same totals, and the database adds up the ordinary items.
//   - Memory grows with the cancellations and the runs. Of other items it holds at most the ids.
//
// # Failures
//
// If any database fails, the read fails. The entries that were passed on until then are incomplete.
package ledger
