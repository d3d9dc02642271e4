package replication

import "github.com/weir-relay/weir/replication/internal/pgoutput"

// Change is one change of weir.deliveries, as read from the WAL. It only tells a relay which item to look at; the table
// decides what happens. Kind says which other fields are set:
//
//	Insert    ID, Exporter, State, NextAttemptAt and LeaseExpiresAt
//	Update    the same, and the state before in From
//	Delete    ID
//	Removed   Exporter, State and Count
//	Packed    the same; Count may be negative
//	Truncate  none
type Change = pgoutput.Change

// ChangeKind says what a Change does.
type ChangeKind = pgoutput.Kind

// The kinds of changes.
const (
	Insert   = pgoutput.Insert
	Update   = pgoutput.Update
	Delete   = pgoutput.Delete
	Removed  = pgoutput.Removed // announces the deletion of several rows, with their states
	Packed   = pgoutput.Packed  // announces how many items weir.packs gains or loses
	Truncate = pgoutput.Truncate
)
