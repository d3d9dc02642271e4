// Package standby chooses the one relay that sends a lane whose destination has a limit for the account. Two senders would
// have to divide that limit, and would refuse each other's calls for a busy customer.
//
// It only steers who claims. The fence stays the guarantee, so two senders for a moment are harmless.
//
// Relays are rivals if they can send the same items of the lane. Each names a term in its row of weir.relays (home.Bid).
// THE LIVING RIVAL WITH THE HIGHEST TERM SENDS, and of several the oldest. So when the sender stops or dies, the next one
// follows without a word. Otherwise a standby takes a higher term:
//
//	if the sender                                  which the standby knows, since
//	can't reach the destination, or can't claim    the sender says so in its row
//	can't reach the provider's stream              likewise, and the standby's own check of the stream passes
//	is frozen or cut off                           items are due, and the sender doesn't renew its row
//	doesn't read the WAL, while the standby does   they name the same slot
//
// It does so only after the destination has passed its own check. So in an outage for all, the sender stays. A relay that
// has lost the turn for lack of the stream doesn't take it back for reading the WAL, until it reaches the stream again.
//
// While the lane has no items, neither of them runs a statement for this.
package standby
