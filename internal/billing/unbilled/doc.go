// Package unbilled adds up the usage that isn't billed until somebody acts. Every command, page and metric that shows
// such usage shows the result of Add.
//
//	followed tables: triggers off, rows set aside ─┐
//	attached tables: rows that counting has missed ─┤
//	held windows ───────────────────────────────────┼─▶ Parts ──Add──▶ Usage: by meter and reason, then by tenant
//	items that wait for a person ───────────────────┤
//	usage that gathers behind those items ──────────┤
//	invoice lines, and other problems ──────────────┘
//
// The overview of package admin gathers the Parts. They come from the database, so no relay has to run.
//
// # Invariants
//
//   - An amount that weir doesn't know is never 0. Neither are the rows beyond the limit of a read: they are a Part of
//     unknown amount.
//   - Usage that an invoice line lacks since its item or window waits for a person counts only for that item or window.
//   - One tenant's refund doesn't cancel another tenant's usage.
package unbilled
