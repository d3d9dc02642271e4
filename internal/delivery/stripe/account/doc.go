// Package account checks a key, its account and the account's meters, so that weir knows before it
// sends an item whether Stripe would lose its usage or bill it wrongly.
//
//	Watch, every hour ──► Inspect ──► Learn ──► Admit, for each event ──► nil, or the Problem
//	                         ▲                    │
//	                         └── refresh, if the evidence against an event is older than a minute
//
// # Invariants
//
//   - Only the methods that create, deactivate or delete change anything at Stripe. A relay calls none of them.
//   - Evidence against an item is at most a minute old. So if a person has fixed a meter, its items can be requeued at
//     once.
//   - An event whose bill depends on the meter's formula (a window, a negative value) refreshes the evidence first, out
//     of a reserve of 960 reads in 30 days. If every inspection so far has failed, it waits.
//   - If the key may not read meters, or nobody has called Inspect, everything may be sent: then Stripe's responses
//     decide.
package account
