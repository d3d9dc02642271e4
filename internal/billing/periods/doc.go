// Package periods learns billing periods from a provider's subscriptions, and keeps them in
// weir.edges.
//
// A Learner lists all subscriptions now and then, and follows the provider's events in between. It keeps what they say
// in weir.periods, by customer, and derives each tenant's edges from that. Package count reads only the edges, so
// counting never waits for the provider.
//
// Of several databases, only the first reads the provider, and has all periods. In each round it gives every other one the periods
// of its own customers, derives its edges there, and leaves it a State. A database that has become the first takes over what the
// others know, and lists all subscriptions, before it replaces any of their periods.
//
// A round digests the facts about all payers, and derives only the parts that have changed, in portions. Each part also
// has one turn a day.
//
// Every step can be repeated, so a relay may die at any point. All times are the database's or the provider's.
//
// # Requests
//
// Relays list Stripe's subscriptions once a day, or less often if there are more than 300. Without events, weir notices
// a new price only at the next listing, and corrects its time once it can read them. The phases of a schedule are
// learnt as they begin.
//
// Stripe's list leaves out subscriptions on a test clock: see unlisted.go.
//
// Metronome's edges come from each contract's start, end and schedule of usage statements. Metronome reports no
// changes, and lists contracts only by customer. So relays ask, with two requests each:
//
//   - about a new customer within one reconcile.interval. A customer is new once weir.customers or a tenant's first
//     usage names it. One without a contract is asked about again soon, and then ever more rarely;
//   - about each customer when its period ends;
//   - about two of the customers whose usage is held, in each round;
//   - about all in turn, one every third interval. With 100 customers, a changed contract is noticed within about three
//     days.
//
// A contract's periods hold for all of the lane's meters. If contracts overlap, relays also read the customer's
// invoices, the products and the billable metrics, to see which contract bills which meter.
//
// A new rate is no edge: rates begin on full hours, where windows end anyway.
//
// # Who pays
//
// Once a lane has free tenants, rounds also note in weir.payers when each payer has a subscription, and look for
// subscriptions whose customer no tenant names in any database: the more payers, the less often, but at least hourly.
// A change of who pays makes a round due early, and has Metronome asked about that customer.
//
// # Two subscriptions on one meter
//
// Each round looks for them among the customers whose subscriptions have changed, and at least hourly among all. It
// asks Stripe once a period whether each of them collects anything: see standing.go. Of Metronome's contracts, only those
// count whose invoices have the meter, unless usage filters divide it among them. See overlaps.go. The lane holds such a
// customer's usage: see holds.go.
//
// Each round also looks for subscriptions whose price is on a meter that was replaced: see replaced.go. And it
// notes the subscribers who were deleted: see deleted.go.
//
// # Repeated levels
//
// Stripe bills nothing for a period without an event, and Metronome may not. So "repeat: true" sends each tenant's
// level again, within reconcile.interval of a period's start, until the level is 0 or the subscription ends. Tenants
// without a learnt edge take turns, about 40,000 an hour.
//
// If a whole period passes while no relay runs or the provider can't be read, or if the key may not read subscriptions
// and you insert no edges, a period's level can be missed. The comparison of invoices reports that as missed_level.
//
// # Several databases
//
// Another database's customers are those in its weir.customers, and those of its tenants that have windows or have
// moved there. So without a row in weir.customers, a tenant's first usage gets its edges up to one reconcile.interval
// late, and is then divided. A database that is down, or is a copy that isn't adopted, gets its edges in a later round.
// Known edges hold meanwhile, and weir doctor reports it.
//
// Each database's own relays divide its windows and repeat its levels, except those of a tenant who has left.
package periods
