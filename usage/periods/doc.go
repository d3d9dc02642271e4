// Package periods learns billing periods from a provider's subscriptions, and keeps them in weir.edges.
//
// A Learner lists all subscriptions now and then, and follows the provider's events in between. It keeps what they say
// in weir.periods, by customer, and derives each tenant's edges from that. Package count reads only the edges, so
// counting never waits for the provider.
//
// If the provider can only be asked about one customer at a time, the Learner asks about those of the tenants instead: a new
// one at once, each when a period ends, and all in turn.
//
// Of several databases, only the first reads the provider, and has all periods. In each round it gives every other one the periods
// of its own customers, derives its edges there, and leaves it a State. A database that has become the first takes over what the
// others know, and lists all subscriptions, before it replaces any of their periods.
//
// Every step can be repeated, so a relay may die at any point. All times are the database's or the provider's.
//
// # Requests
//
// Relays ask Stripe for new events once every reconcile.interval. They also list all subscriptions once a day, or less
// often if there are more than 300. Each request counts towards reconcile.read_allowance. Without events, weir notices
// a new price only at the next listing. The phases of a schedule are learnt as they begin.
//
// Stripe's list leaves out subscriptions on a test clock. So in test mode, relays also ask about a customer without a
// known subscription when it is named, and once a day. A round spends at most 1 in 200 of the remaining requests so.
//
// Metronome's edges come from each contract's start, end and schedule of usage statements. Metronome reports no
// changes, and lists contracts only by customer. So relays ask, with two requests each:
//
//   - about a new customer within one reconcile.interval. A customer is new once weir.customers or a tenant's first
//     usage names it. One without a contract is asked about again soon, and then ever more rarely;
//   - about each customer when its period ends;
//   - about all in turn, one every third interval. With 100 customers, a contract that you end or replace is noticed
//     within about three days. A larger allowance makes that faster, and announcing the change makes it unnecessary.
//
// A contract's periods hold for all of the lane's meters. If contracts overlap, relays also read the customer's
// invoices, the products and the billable metrics, to see which contract bills which meter.
//
// A new rate is no edge. Rates begin on full hours, where windows end anyway. But a gain of "max" or "unique" may be
// sent after that hour, and get the new rate. To prevent that, insert an edge of the kind price.
//
// # Who pays
//
// Once a lane has free tenants, each round also notes in weir.payers when each payer has a subscription, and looks for
// subscriptions whose customer no tenant names in any database. A change of who pays makes a round due early, and has
// Metronome asked about that customer. Metronome's other customers are listed every 24 intervals, or less often if
// there are 500 or more.
//
// # Repeated levels
//
// Stripe bills nothing for a period without an event, and Metronome may not. With "repeat: true", a meter of the
// aggregate "last" or "max" sends each tenant's level again in every period, within reconcile.interval of its start.
// That stops when the level is 0 or the subscription ends.
//
// If a whole period passes while no relay runs or the provider can't be read, or if the key may not read subscriptions
// and you insert no edges, a period's level can be missed. The comparison of invoices reports that as missed_level.
//
// # Changes of price
//
// If an event replaces the price of a level or peak, up to two requests find out whether an invoice item or an invoice
// bills the old one. If none does, the edge is "dropped" for that meter, and its level is repeated. If weir can't tell,
// a flexible change is taken as billed.
//
// # Several databases
//
// Another database's customers are those in its weir.customers, and those of its tenants that have windows or have
// moved there. So a tenant's first usage in a database gets its edges up to one reconcile.interval late, and is then
// split or recounted. To have the edges ahead, insert the tenant's row into weir.customers when you create the tenant,
// even if the tenant is its own customer. Edges that you insert hold only in their database.
//
//   - If a database is down, or is a copy that isn't adopted, it gets its edges in a later round, and the others get
//     theirs now. weir doctor warns for the first database.
//   - If no relay serves the first database, known edges still hold. weir doctor warns for each other database after
//     two intervals and a minute, and fails after an hour or three intervals, whichever is longer.
//
// Each database's own relays recount its windows, and repeat its levels. They don't repeat the level of a tenant who
// has left.
package periods
