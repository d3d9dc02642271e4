// Package event finds one event of usage by the application's id for it, says on which invoice it is, and refunds it.
// An event is a row of raw usage that has an event_id, or an outbox row of a lane that bills.
//
// # Finding
//
// No index leads from an id to its usage, since every insert would pay for it. The searches use those that exist:
//
//	event_id ────► weir.usage_events, in each source ──xmin──► weir.usage ──► its window ─┐
//	                                                                                      ├─► invoice line or period
//	subject_ref ─► the latest items; the identity that each known tenant would give it ───┘
//
// So a search costs time for each source and each customer, but not for each event. It may miss an older outbox row of a
// tenant that shares its customer with others, of a rare kind, or with the id of some raw usage. Query.Tenant or the
// item's identifier finds that one.
//
// # Refunding
//
// A refund is negative usage with the event's time and dimensions, which takes the way of any other usage. If the invoice
// is final, the comparison of invoices credits it or asks a person.
//
// # Invariants
//
//   - An event has at most one refund. The database enforces that: by the key of weir.usage_events for raw usage, and by
//     the refund's identity for an outbox row. Neither can collide with an id of the application's.
//   - A refund gives back what the event has billed, less the corrections that name the event.
//   - An id that several events have refunds none of them.
package event
