// Package proof decides what a provider's sum of one hour proves. It works on plain values, without a database, a
// provider or a clock. It answers three questions, each in a file of its own:
//
//   - Do the sums agree? See Hour.Compare, in agree.go.
//   - Has this item arrived? See uncertain.go for an uncertain item, and OldHour.Judge, in old.go, for one that has waited
//     for so long that the provider may have forgotten its identifier.
//   - What may relays bill after lost commits? See LostHour.Plan, in repair.go.
//
// # The rules
//
// Within each question, the first rule that applies decides. "Sent" is what the provider has accepted from weir, and "sum"
// is what the provider shows. Each rule has a function or a constant of its name.
//
//	rule              example                                                  result
//	----------------  -------------------------------------------------------  ---------------------------------
//	Do the sums agree?
//	InFlight          sent 17, and an item is on its way                       ask again later
//	Differs           sent 17, sum 10                                          a drift
//	Unclear           sent 17, sum 17, and 5 and -5 are uncertain              they may hide a missing item
//	Agrees            sent 17, sum 17                                          the items are confirmed
//
//	Has an uncertain item arrived?
//	byLatestLevel     the level was 8, 11 is uncertain, and the sum is 11      counted
//	byAllOrNone       sent 10, 13 items of 1 are uncertain, sum 16             can't tell: only 10 or 23 would
//	byCombinations    sent 10, 3 and 4 are uncertain, sum 14                   4 is counted, and 3 isn't
//
//	Has an old item arrived? One of 1,300 waits, and sent is 100.
//	awaitsCancel      a cancellation of the hour has no outcome yet            can't tell
//	hasNoSurplus      sum 100                                                  not counted: it is sent
//	isEmpty           sum 0                                                    not counted
//	addsNothing       sum 150, but the old item's value is 0                   not counted
//	othersMakeIt      a fresh item of 50 is on its way, sum 150                not counted
//	mayStillTell      a fresh item of 1,300 is on its way, sum 1,400           ask again later
//	containsThem      sum 1,400                                                counted: a person decides
//	(none of them)    sum 1,389: a lost history may have sent 1,289 of it      can't tell: a person decides
//
//	What may relays bill after lost commits? Sent is 130, of which an item of 120 is in doubt.
//	NotRawUsage       the meter counts events, or no window is a cause         nothing
//	SharedSum         the sum also covers another name of the customer         nothing
//	HasUncertain      an item of the hour is uncertain                         nothing until that is resolved
//	SearchFailed      the provider's search for the item has failed            nothing until it works
//	WasAcknowledged   a person has accepted a surplus of the hour              nothing
//	WasRepaired       relays have billed 40, and the sum is still 90           nothing: the 40 may be late
//	LacksTooMuch      5,000 more were sent, sum 90                             nothing: 5,040 is more than 120
//	LooksLate         30 more were sent after a pause, sum 130                 nothing: exactly those are lacking
//	OtherCause        the hour also has 40 of another series, sum 130          nothing: those may be dropped
//	ignored           sum 90: the provider keeps a lost 80 in place of 120     +40
//	interrupted       no item is in doubt, but the window lost its last 20     -20
//	repeatedSince     after a repair, the provider ignores another item of 7   +7
//	countedLate       relays have billed 70, and now the sum is 50 too high    -50
//
// The last four are the causes: each names the windows that may send an amount. A level is simply sent again, so the three
// rules before them don't apply to it. Nor does OtherCause if the provider's search shows each window's difference.
//
// Relays wait until two comparisons have found the same sums, and the loss is older than the grace: see History.Settled.
// If several windows could send the amount, it must cost the same in each: see Plan.NeedsOnePrice.
//
// # Assumptions
//
// The rules may always say "can't tell". They never call an item not counted that has arrived, and in the end no repair
// takes a bill above what was used. The tests in truth_test.go and truth_repair_test.go check both against invented hours.
// That needs these assumptions:
//
//   - Errors don't cancel out. What the provider has dropped, or a lost history has sent, doesn't happen to equal some of
//     weir's items in amount.
//   - An old or uncertain item that has arrived is in the sum by the time that it is judged, and so is all that the
//     provider had accepted before it.
//   - Late sums follow the events with a steady delay, or stand still and then catch up at once.
//   - The provider counts the credits that follow a repair. If it drops one, the hour stays a drift.
//   - Nobody else reports or cancels usage of the hour, except as a surplus that a person acknowledges.
//
// Not every late sum looks late. If it stands still between two comparisons, a repair may bill too much, by at most what the
// items in doubt add up to. countedLate takes that back. It can't if the sum has agreed meanwhile, because it had that usage
// and still lacked the repair. That happens in fewer than one of a thousand invented hours, nearly all on Stripe's stream,
// which hides repeats. The comparison of the invoice then lists the surplus.
package proof
