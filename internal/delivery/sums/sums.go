// Package sums is what a relay needs of a provider's sums: a word on whether an old item (see machine.Age) may be sent.
// Package clearing gives that word, and a relay knows it only through these interfaces.
package sums

import (
	"context"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// Source reads a provider's sums. An exporter may hold one: see Holder.
type Source interface {
	Clearer(Lane) (Clearer, error)
}

// Lane is the lane whose old items are to be cleared, in one database.
type Lane struct {
	Name   string
	DB     DB
	Owner  string // the relay's name
	Logger *slog.Logger
}

// DB is a pool of connections.
type DB interface {
	machine.DB
	Begin(ctx context.Context) (pgx.Tx, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Clearer asks a provider about a lane's old items. Clear and ClearShared must not be called concurrently, and get a store
// that is bound to the current history.
type Clearer interface {
	// Bills returns the time of an item's usage, and whether sending the item would bill anything.
	Bills(*machine.Item) (used time.Time, bills bool)
	// Clear makes requests for a few seconds. Old items that the sums lack become due. Those that the sums contain or can't
	// decide become uncertain. Those for which the allowance is too small wait for it. If the provider doesn't respond,
	// the items stay pending, and Clear returns the error beside its result.
	Clear(ctx context.Context, store *machine.Store, age machine.Age) (Cleared, error)
	// ClearShared is Clear for the hours in which a customer's meter also has younger items that are unsent. Call it before
	// those are sent: until the provider has surely processed them, its sum can't tell them from the old ones.
	ClearShared(ctx context.Context, store *machine.Store, age machine.Age) (Cleared, error)
	// Others returns the further databases whose old items this lane clears, and how often to search them. Only the first
	// of several databases has any: the sums mean nothing without the total of all.
	Others() (others []Other, every time.Duration)
}

// Cleared is the result of Clear.
type Cleared struct {
	Cleared   int // items that are due now
	Credited  int // items that are accepted unsent, since the provider's sum has their amount
	Uncertain int // items that wait for a person now
	// Again is when to call Clear again, since old items remain. It is zero if none does.
	Again time.Duration
}

// Changed returns how many items were decided.
func (c Cleared) Changed() int { return c.Cleared + c.Credited + c.Uncertain }

// Other is another database that bills to the same account.
type Other struct {
	Label   string
	DB      DB
	Clearer func() (Clearer, error)
}
