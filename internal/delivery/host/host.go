// Package host has what weir run adds to a relay, and an embedding program doesn't: the ties to its other jobs, and to the
// relays of its other databases. Each field may be zero.
package host

import (
	"context"
	"encoding/json"
	"time"

	"github.com/weir-relay/weir/internal/base/walend"
	"github.com/weir-relay/weir/internal/delivery/handover"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/sums"
)

// Ties are those of one relay.
type Ties struct {
	// Meters is what the configuration says about meters of raw usage, in JSON. Other relays compare it with theirs.
	Meters json.RawMessage
	// NeedsHome keeps a database's first live items from a provider until the relay has a Home.
	NeedsHome bool
	// Missing returns what somebody has dropped from the database's schema, or "". Without it, the relay doesn't check.
	Missing func(ctx context.Context) (string, error)
	// LeaderLag returns how far the relay that streams is behind, so that the others can say how old its counts are. If
	// it fails, they count the table. Without it, they assume that the other relay is current.
	LeaderLag func(ctx context.Context) (time.Duration, error)
	// SourceLag returns, by lane, how long the oldest event has waited that isn't an item yet, as in an outbox table. A
	// lane's lag includes that. It is called at each periodic check.
	SourceLag func(ctx context.Context) map[string]time.Duration
	// Databases is how many databases the process serves, with a relay for each. With several, accepted items may wait up
	// to half a second to be saved together.
	Databases int
	// Servers is shared by the relays of a process, so that they ask each server only once for the end of its WAL.
	Servers *walend.Servers
	// OnPoll is called after each poll with the end of the server's WAL. Only a relay that doesn't stream polls. It must
	// not block.
	OnPoll func(position uint64)
	// Mailboxes has, by lane, where the movers of outbox tables offer their statements.
	Mailboxes map[string]*handover.Mailbox
	// Lanes has the ties of each lane, by its name.
	Lanes map[string]Lane
}

// Lane has the ties of one lane.
type Lane struct {
	// Rate limits the calls instead of the exporter's own rate. The lanes of several relays in a process may share it;
	// their backlogs then take turns.
	Rate *schedule.Rate
	// Sums clears old items instead of the exporter's own sums.Source.
	Sums sums.Source
	// LeavesOld has the lane ask nothing about its old items, since the relay of the first database clears them.
	LeavesOld bool
}

// Holder is a *relay.Config, which embeds Held.
type Holder interface{ held() *Ties }

// Of returns the ties of a relay's Config, to read or to set them.
func Of(c Holder) *Ties { return c.held() }

// Held exports nothing, so a public type that embeds it shows its users no internal type.
type Held struct{ ties Ties }

func (h *Held) held() *Ties { return &h.ties }
