// Package combinations counts the combinations of dimensions that each customer has on each of
// Stripe's meters. Stripe takes a limited number over all events, and drops events with further ones after it has
// accepted them.
//
// A combination is identified by mode, event name, customer, and a digest of the dimensions. The database is
// authoritative (weir.combinations), so the count holds for all relays, and after the items are removed.
//
// # Invariants
//
//   - A combination is recorded before its first event is sent. So the count may be too high, if Stripe then refuses
//     the event for another reason, but not too low for what this database has sent.
//   - Nothing here removes a combination. After creating a meter again under the same event name, delete its rows and
//     restart the relays. An upgrade begins the count with the latest million items that name a meter.
//
// # On failure
//
// If the table can't be written, the item waits.
package combinations
