package replication

import "github.com/weir-relay/weir/replication/internal/pgoutput"

// Change is one change of weir.deliveries, as the WAL has it. It decides nothing: it only tells where to look. Its Kind
// says which other fields are set:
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
	Removed  = pgoutput.Removed // announces the deletion of several rows
	Packed   = pgoutput.Packed  // announces what packs gain or lose
	Truncate = pgoutput.Truncate
)
