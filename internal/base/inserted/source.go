package inserted

import "time"

// Source is what a relay tells the mover of an outbox table.
type Source struct {
	Feed *Feed
	// State is called before each move.
	State func() State
}

// State says where a relay works, and how well it hears of new rows.
type State struct {
	History   string        // of the database, as in package home; "" while the relay may not send from it
	Streaming bool          // this relay reads the WAL
	Standby   bool          // another relay does
	Lag       time.Duration // of the one that reads it
}
