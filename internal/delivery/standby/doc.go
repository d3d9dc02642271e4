// Package standby elects the one relay that sends a lane's items, if the destination has a rate limit for the whole
// account. Two senders would have to share that limit, and their concurrent calls for a busy customer would be refused.
// The elected relay is the sender, and the others are standbys.
//
// The election only decides who claims. Each item's fencing token still guarantees correctness, so it is harmless if two
// relays send for a moment.
//
// Relays are rivals if they can send the same items of the lane. Each publishes a bid (home.Bid) with a number, its term,
// in its row of weir.relays. THE LIVING RIVAL WITH THE HIGHEST TERM SENDS. In a tie, the oldest process does. So when the
// sender stops or dies, the next rival takes over without changing its bid. A standby takes over from a living sender by
// bidding a higher term:
//
//	if the sender                                  which the standby knows, since
//	can't reach the destination, or can't claim    the sender says so in its row
//	can't reach the provider's stream              the sender says so, and the standby's own check of the stream passes
//	is frozen or cut off                           items are due, and the sender doesn't renew its row
//	doesn't read the WAL, while the standby does   their bids name the same slot
//
// A standby takes over only after its own check of the destination has passed. So if the destination is down for all
// relays, the sender stays. A relay that was replaced because it couldn't reach the provider's stream doesn't take over
// again until it can, even if it reads the WAL.
//
// While the lane has no items, neither the sender nor a standby queries the database for the election.
package standby
