// Package busy measures how relays confirm and merge the items of busy customers, with "merge_after: 2d".
//
// BenchmarkWeek plays a week on a moved clock, with autovacuum, and follows the tables' files. BenchmarkBacklog measures
// memory, and what catching up does to delivery.
//
// Counting a week would take a pass for each of its seconds. So both write the windows and their items as counting
// does, without raw usage. All that follows is the work of the real program, at a provider's sandbox.
package busy
