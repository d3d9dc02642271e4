package replication

import (
	"cmp"
	"context"

	"github.com/weir-relay/weir/replication/pgoutput"
)

// Deprecated: use the types of package pgoutput.
type (
	Change      = pgoutput.Change
	DecodeError = pgoutput.DecodeError
	Kind        = pgoutput.Kind
)

// Deprecated: use the constants of package pgoutput.
const (
	Insert   = pgoutput.Insert
	Update   = pgoutput.Update
	Delete   = pgoutput.Delete
	Truncate = pgoutput.Truncate
	Removed  = pgoutput.Removed
)

// Deprecated: use ReasonRetainedWAL.
const ReasonFuse = ReasonRetainedWAL

// Deprecated: use Stopped.
const Sweeping = Stopped

// Deprecated: removals are announced by rows of weir.removals, not by messages with this prefix.
const RemovedPrefix = "weir.removed"

// Deprecated: use PositionStore.
type Ledger interface {
	PositionStore
	Rebase(ctx context.Context, source Source, at LSN, snapshot string) error
}

// current moves the values of deprecated fields to their successors.
func (c Config) current() Config {
	c.MaxRetainedWAL, c.RetainedPause = cmp.Or(c.Fuse, c.MaxRetainedWAL), cmp.Or(c.FuseRest, c.RetainedPause)
	return c
}
