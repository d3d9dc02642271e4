package subscription

// way is how a mover finds the next pending rows. README.md says what each gains.
type way int

const (
	// usual moves the next rows with one plain statement, and declines if anything is unusual.
	usual way = iota
	// search reads the table for the next rows, and moves them whatever they are like. It never declines.
	search
	// announced looks up only the new rows that the WAL has announced.
	announced
	// listed looks up the next rows of a backlog that the mover has listed.
	listed
	// nothingNew makes no move, since the WAL has announced no row.
	nothingNew
	// leftToStreamer makes no move, since another relay reads the WAL, and finds the rows for far less.
	leftToStreamer
)

// situation is what a mover knows before a move.
type situation struct {
	streamerSuffices     bool // another relay hears of new rows in time, and no search is due
	hasBacklog           bool // listed rows are left
	announcementsSuffice bool // the WAL has told this relay of all pending rows, and no search is due
	expectsRows          bool // rows were announced, or may come from a transaction that won't be
	holding              bool // rows are held
	bloated              bool // the latest search has read many pages in vain
	countsWait           bool // earlier moves have left their counts to a later one
	usualDeclined        bool // not long ago
}

// way chooses how to move.
func (s situation) way() way {
	switch {
	case s.streamerSuffices:
		return leftToStreamer
	case s.hasBacklog:
		return listed
	case s.announcementsSuffice && (s.expectsRows || s.holding):
		return announced
	case s.announcementsSuffice:
		return nothingNew
	case s.holding || s.bloated || s.countsWait || s.usualDeclined:
		return search
	}
	return usual
}
