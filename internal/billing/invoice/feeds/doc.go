// Package feeds says what weir reads from a billing provider, in values that are the same for each provider. The
// packages fromstripe and frommetronome implement its interfaces. It knows no database, and judges nothing.
//
// A Provider returns the Lines of finalized invoices. A Feed can also be followed from a Position, which a round saves,
// and lists subscriptions. abilities.go has what only some feeds can do. Each request is taken from a Budget.
//
// If the provider lists invoices only by customer, ByCustomer decides whom to ask about, and when.
//
// # Metronome
//
// A line is all that one usage invoice bills for a product: its tiers, groups, rates and commits are added up. It
// belongs to the customer's id, and has the items that name the id or any ingest alias. --customer takes either. Give
// it with --invoice too, or weir has to search all customers.
//
//   - If the product converts the quantity, the line is converted back to the meter's unit. A note has the invoice's
//     number.
//   - If the product rounds it, a difference of less than one step for each group and rate can't be seen. Nothing is
//     carried.
//   - If the product has pricing groups, nothing is carried, since the usage could get another group's price.
//   - If several metrics divide an event type by its properties, their products are one line, and nothing is carried. A
//     difference that the items don't explain is not compared.
//   - If a metric has SQL, several event types, or another aggregation, the line is not compared.
//   - A consolidated invoice isn't read, and a negative total is compared as it is shown.
//
// Quantities are floats there, so weir trusts 14 digits, and 9 decimals of the product's unit.
//
// Metronome doesn't say when it finalized an invoice. weir assumes 24 hours after the period's end. If your account has
// another grace period, differences are still exact, but their causes may be less_at_provider or "up to". carry_forward
// then leaves them to a person.
//
// Moving an alias moves its past usage, but changes no finalized invoice. So the earlier lines of both customers can
// differ. Write those differences off: the usage is already billed.
//
// If usage was already carried from an invoice that is then regenerated, it is now billed twice. weir lists that as
// regenerated, and weir invoices carry takes it back with a negative item in the current period. With carry_forward,
// relays do that by themselves. They notice it within a day for periods that ended in the last 80 days, and otherwise
// at the customer's next turn.
//
// Metronome lists invoices only by customer. Relays ask about the customers that the lane's items name, with three
// requests each, and read the products once in such a round:
//
//   - when they first see the customer, and when an invoice is due;
//   - daily, while the customer has an unsettled line or a recent carry. If the contracts have changed, the policy then
//     decides about that line again;
//   - in turn with the others: one customer every second round, and each at most daily. That finds void invoices, and
//     contracts that have ended early.
//
// With billing periods, that is about five requests for each customer and period, and 3,000 a month for the turns. The
// default reconcile.read_allowance is Stripe's limit. Raise it if you have more than a few hundred customers: turns are
// twice as fast while 16,000 requests are left, and so on.
package feeds
