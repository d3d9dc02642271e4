// Package model has nothing to import: it holds a formal model of the machine and its delivery protocol, in Promela, and
// the test that keeps it running. README.md explains it.
//
// # What is modelled
//
// A worker may crash after the claim, before and after the request has left, after the response, and before the settle.
// It may also pause at any of these points for any time. Responses of the provider and of the database get lost. The
// provider fails before and after taking a request. Requests whose caller has gone arrive later, once or more often.
//
// In the runs with failovers, a copy of the rows from any moment becomes the database at any later one. Calls of the
// lost timeline (a history) continue, and their outcomes arrive.
//
// In the run with takeovers, a lease may end at any moment, also while its owner lives and goes on by its own clock. So no
// property depends on the verdict that a relay has died.
//
// The model has no order between items. To each item, the claim of a run is an ordinary claim, and going back is a
// retry that wasn't sent. The tests of machine and relay, and make torture, check order.
//
// # Two copies
//
// In copies.pml the database is copied at any moment, and each copy's relay may start at any later time. The model
// checks P1 under the rule for old items (T13, T14), with any delay between the start of a reading of the provider's
// sums, its response and the update of the row. It has one item, and leaves out usage that a copy enqueues only after
// it was made, how a sum is attributed to several items, and what a person does with an uncertain item.
//
// # Assumptions and remaining risks
//
// The first group of runs holds under the assumptions below. A limit is a run without one of them, and each limit
// breaks P1, or P5 where it says so:
//
//   - The limit "frozen" drops this assumption: Nothing stops a relay between the check of its lease and the request's
//     departure until that lease has ended. What it takes to bill twice: An earlier attempt was taken and its answer
//     lost, the item is claimed again just inside the horizon, and the relay freezes exactly there for the rest of the
//     provider's window: an hour with the defaults. The earlier the claim, the longer it takes, up to a day.
//   - The limit "asleep" drops this assumption: The clock of a worker runs while it is frozen. What it takes to bill
//     twice: The same, anywhere between claim and departure, where a machine is suspended or resumed from a snapshot: a
//     monotonic clock that stopped with it lets the check pass.
//   - The limit "short-window" drops this assumption: Horizon and lease together are shorter than the provider's
//     window. What it takes to bill twice: A configuration that is refused.
//   - The limit "hasty" drops this assumption: An operator's evidence is taken when no request of the item can still be
//     on its way. What it takes to bill twice: A decision to send again while an earlier request is under way, and a
//     day between the arrivals.
//   - The limit "forgotten-call" drops this assumption: The same after a failover, where the row knows nothing of a
//     claim that was lost. What it takes to bill twice: A worker that claimed in the lost history sends after the
//     operator has looked. No evidence is good before a lease has passed since the failover.
//   - The limit "taken-for-dead" drops the same assumption after a takeover, and breaks P5: a relay that lives without a
//     connection sends after the operator has looked. No evidence is good before a lease has passed since the takeover.
//   - The limit "repeat" drops this assumption: Nobody enqueues again what the database has lost, unless it is sent
//     before the provider forgets. What it takes to bill twice: It was sent before the failover, its producer enqueues
//     it again, and weir sends it a day later. To weir it is new.
//   - The limit "unnoticed" drops this assumption: A change of history shows. What it takes to bill twice: A volume is
//     rolled back in place: all identifiers are the same as before. In a billing provider's lane, the rule for old
//     items covers this.
//   - The limit "slow-sums" drops this assumption: An event is in the provider's sums within the slack between its
//     window and horizon plus lease. What it takes to bill twice: One copy has sent the item, the sums still lack it
//     when another copy asks, and that copy sends it after the provider has forgotten the identifier.
//
// The model doesn't cover:
//
//   - two primaries alive at the same time, for any property but P1
//   - clocks of two servers that differ by more than the slack between horizon, lease and window, or whose speeds
//     differ by more than that
//   - sums of the provider that include items that the database has lost, so that they seem to prove something about
//     other items
//   - an operator who decides against the evidence
//   - a provider that forgets inside its window
//
// P7 limits the number of faults (FAULTS, in any order): crashes, lost responses, failures of the provider, and leases
// that end while a live worker has the item. After the last of them, every item comes to rest. With endless faults an
// item may never come to rest: if it provably never leaves weir, it stays pending, as intended.
//
// # The runs
//
// All ten runs hold. Each mutant removes one safeguard, and each limit one assumption; run.sh lists them all, and
// checks that each breaks the expected property.
//
// The runs have two or three workers, one or two items, and up to two failovers. With a horizon of one tick, an expired
// lease always makes its item uncertain, so only the run with one item covers resends after a crash. The largest run,
// with two items, takes 949 MB and about 20 minutes.
package model
