package relay

import (
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// Peer is a running relay as the others on its database see it. It has an Owner, a Version, the times StartedAt and
// SeenAt, and its Lanes by name.
type Peer = home.Relay

// PeerLane describes one lane of a Peer. Its field Waits says why the lane's items wait, or is "".
type PeerLane = home.Lane

// HomeKind classifies the copy of its database that a relay is connected to.
type HomeKind = home.Kind

// IsolatedKey is a Key for which the destination keeps failing. It has the number of Failures, the time Since which they
// occur, the time of the next Probe, and the latest Code and Detail.
type IsolatedKey = schedule.Isolated

// PeerBid is a Peer's bid to be the only relay that sends a lane. The bid with the highest Term wins.
type PeerBid = home.Bid

// PeerTakeover tells other relays how to take over a lane's items after a Peer has died.
type PeerTakeover = home.Takeover

// Destinations has where each lane's usage has gone, by the lane's name.
type Destinations = home.Destinations
