// Package frommetronome reads Metronome's contracts and invoices, for packages periods and invoice.
//
//	customer ──► contracts ──schedule──► periods
//	    └──────► usage invoices ──► line items ──product──► one line for each product and stretch of time
//
// Metronome lists both only by customer, and reports no changes. A contract doesn't say which metrics it bills, and an invoice
// doesn't say when it was finalized.
//
// # Invariants
//
//   - A line's quantity is in the metric's unit, and adds up all tiers, groups, rates and commits.
//   - Usage is on the invoice of its own customer. A consolidated invoice only copies that, and isn't read.
//   - What can't be interpreted is returned as skipped, never left out.
package frommetronome
