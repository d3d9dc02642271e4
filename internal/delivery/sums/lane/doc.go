// Package lane reads the provider's sums for one lane, for packages clearing and reconcile. It has the lane's settings,
// its databases and their clocks, its allowance of requests, and the keys of buckets. It judges nothing.
//
// A Lane lasts as long as its process. Lane.Reach begins a Run: one round, examination or burst of requests, with a Shard
// for each database. Each database tells its time then, before the provider is asked.
//
// The provider has one sum for all databases that bill to its account (Config.Databases). So unless all of them respond,
// no run begins, and the provider isn't asked (ErrNotCompared).
//
// # Requests
//
// A Request covers up to MaxHours hours of one Series: a customer on a meter. Providers limit requests. Billing periods may
// use all of the read allowance, invoices four fifths, and old items seven tenths. Commands and reads of the list of
// meters don't count towards it.
package lane
