package due

// Reason is why a lane sweeps: why there may be a due item whose id nobody has told it.
type Reason int

// These are all reasons for a sweep. The table below explains them.
const (
	RelayStarts Reason = iota
	StreamStarts
	Reopened
	OlderItem
	LargeTransaction
	ChangedByPerson
	RetryOrResume
	RelaysChanged
	OldItemsCleared
	Overflows
	ClaimFailed
	SuccessorsUnknown
	LineMayBeFree
	Hidden
	Overdue
	Regular
)

// reasons says what each reason means. The queue also sweeps by itself: for the ids and timers that it had no room for,
// and again if a transaction that was running may have hidden items from a sweep.
var reasons = [...]struct {
	cause string
	// fromFirst says that the item may lie below the lane's start.
	fromFirst bool
	// canWait says that a stalled lane has these items already, or that another relay has them, whose end causes a sweep.
	// So this sweep waits until the lane sends again, or has nothing left to probe with.
	canWait bool
}{
	RelayStarts:       {cause: "the relay starts, or a drain begins a round"},
	StreamStarts:      {cause: "the stream starts, and may have missed commits"},
	Reopened:          {cause: "any item may be open: the database is another copy, somebody has acted, or a poll has failed", fromFirst: true},
	OlderItem:         {cause: "a poll has seen an open item that isn't new, and only a sweep tells when that is due", canWait: true},
	LargeTransaction:  {cause: "the stream is late or missing, and the items of a large transaction go oldest first"},
	ChangedByPerson:   {cause: "a person has requeued an item, or taken one out of its line"},
	RetryOrResume:     {cause: "a person has run weir retry or weir resume"},
	RelaysChanged:     {cause: "another relay has gone, stands by or has other settings, so its items may be left to this one"},
	OldItemsCleared:   {cause: "the provider's sums have cleared old items"},
	Overflows:         {cause: "items that waited for the turns of their keys may take the provider's stream"},
	ClaimFailed:       {cause: "a claim has failed, and its wakes are lost"},
	SuccessorsUnknown: {cause: "the next items in the lines of settled ones couldn't be read"},
	LineMayBeFree:     {cause: "a relay may have stopped between settling an item and waking the next in its line", canWait: true},
	Hidden:            {cause: "an open item lies below where searches began"},
	Overdue:           {cause: "an item has been due for long"},
	Regular:           {cause: "sweep_interval has passed, and a wake may have been lost all the same", fromFirst: true},
}

// Sweep has the lane read all its open items: soon, unless the reason can wait and the lane is stalled. It returns at
// once, and any number of calls before the sweep begins cause only one.
func (l *Lane) Sweep(why Reason) {
	reason := reasons[why]
	if reason.canWait && l.stalled() {
		l.postponed.Store(true)
		return
	}
	l.config.Log.Debug("a sweep is requested", "cause", reason.cause)
	if reason.fromFirst {
		l.start.reset()
	}
	l.queue.RequestSweep()
}

// stalled reports whether the lane can't send, and has items with which to find out when it can again. It then doesn't
// read its backlog again and again:
//
//	Sweep           postpones the reasons that can wait
//	beginSweep      postpones the repeats of a sweep for running transactions
//	found           takes the items of a large transaction by their ids
//	countPassed     leaves the bookmark where it is
func (l *Lane) stalled() bool { return l.Sorted() && !l.config.CanSend() }
