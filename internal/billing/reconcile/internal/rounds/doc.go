// Package rounds chooses which of the waiting hours a round compares, and has them compared. Round.CompareWaiting is the
// place to begin. Package reconcile takes the turn, and calls the other jobs of a round.
//
// weir.awaiting lists the accepted items by bucket (awaiting.go). Only the reconciler writes it, so it costs producers and
// lanes nothing. An entry is only a hint: the items are read again before they count.
//
// # Who gets a request
//
// Providers limit requests. They go to items in doubt, then to lines with an unexplained difference, and then to the
// hours that have waited longest (choice.go). If those have waited for a day, half of the requests go to a sample of
// recent usage (priority.go).
//
// Hours in which weir has no usage are compared only if a person asks, after lost commits (package repair), and around
// cutovers (package cutover). Lanes with "remove: accepted" aren't compared by default.
//
// # Failures
//
// A round that fails saves its results so far. If a relay dies during a round, another relay takes over once the
// interval is over. If the database's clock is set back by more than reconcile.grace, rounds may miss the items of
// that time; weir reconcile --apply reads them all. Items that the mapping couldn't read are tried again after a
// restart. So are those of another mode or account, which raise no alarm (elsewhere.go).
package rounds
