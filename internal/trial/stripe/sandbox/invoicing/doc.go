// Package invoicing, for applications' tests, holds the sandbox's prices, subscriptions and invoices, and decides which
// usage is on which line.
//
// The ledger is authoritative for usage; an invoice keeps what the ledger had processed when the invoice was counted.
// Nothing runs in the background: Books.At first does everything that has become due, in order, each at its own time.
//
//	period ends ──DraftDelay──► draft, counted ──Grace──► finalized, counted again if it is a plain renewal
//
// # Invariants
//
//   - A finalized invoice never changes its lines. Usage that comes later is on no invoice.
//   - A change that is refused changes nothing.
//
// # What it refuses
//
// Schedules, test clocks, backdating, metered items with different intervals, thresholds by amount, previews,
// invoice items with a price, and edits of drafts. It has no taxes or discounts. Every payment succeeds, unless
// the subscription's payment method is Declined.
package invoicing
