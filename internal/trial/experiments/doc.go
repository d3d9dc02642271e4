// Package experiments is weir test stripe: it finds out whether a Stripe account does what weir assumes. Events go
// through the exporter and its classifier, and sums and error reports through the readers that a relay uses.
//
//	create a customer and a meter
//	send events until the sums have one      a new meter may refuse or drop the first ones
//	send the cases                           each in an hour of its own, so that each has its own sum
//	cancel an event of each route            once the sums have them
//	check for an outage, as a lane does
//	send the last event
//	read sums and reports until every assumption is decided
//	deactivate the meter, delete the customer
//
// An experiment does the steps, and notes what it sees in an observation. The table of assumptions judges that, without
// I/O.
//
// Stripe counts events later, and promises no time. So the last event is the measure. A right sum holds once Stripe has
// counted the last event, and as much time has passed again as that took. A sum that is still wrong minutes after that
// differs. A sum that exceeds what was sent differs at once.
//
// # Invariants
//
//   - No request is made with a key for live mode.
//   - Only the run's own customer and meter are changed.
//   - An assumption holds only by a reply, a sum or a report that would be different if it didn't.
//   - A sum is only judged if the assumption that it rests on holds, so that one cause makes one line differ.
//   - A case that weir avoids with the lane's settings is reported, and never fails the run.
//
// If the context ends or a step fails, Run still cleans up, and judges what it has seen.
package experiments
