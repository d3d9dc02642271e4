// Package periods learns billing periods from a provider's subscriptions, and keeps them in weir.edges.
//
// A Learner lists all subscriptions now and then, and follows the provider's events in between. It keeps what they say
// in weir.periods, by customer, and derives each tenant's edges from that. Package count reads only the edges, so
// counting never waits for the provider.
//
// An edge that is learnt ahead of time splits usage exactly. One that is learnt after usage on both of its sides was
// counted into one window leaves that window whole: package count bills it in the later period.
//
// Every step can be repeated, so a relay may die at any point. All times are the database's or the provider's.
package periods
