// Package connection is how weir's program gets at a lane's account of Stripe. The lane's exporter only delivers, but the
// jobs that read from Stripe must share its client, its key and what it has learnt about the meters.
package connection

import (
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/machine"
)

// Connection leads to one account in one mode. It is safe for concurrent use.
type Connection struct {
	// Account is the account, as Stripe knows it.
	Account *account.Account
	// Records are Stripe's records of the events that it has accepted.
	Records *evidence.Records
	// Reader makes an item's event by the lane's settings. It doesn't call Stripe.
	Reader *payload.Reader
}

// Live reports whether the key is for live mode.
func (c *Connection) Live() bool { return c.Reader.Mode == payload.Live }

// Destination returns where a lane with this connection sends its items.
func (c *Connection) Destination(lane string) machine.Destination {
	return machine.Destination{Exporter: lane, Account: c.Reader.Account, Mode: string(c.Reader.Mode)}
}

// Holder is an exporter that embeds Held: a *stripe.Exporter or a *stripe.Stream.
type Holder interface{ held() *Connection }

// Of returns an exporter's connection.
func Of(e Holder) *Connection { return e.held() }

// Held exports nothing, so a public type that embeds it shows its users no internal type.
type Held struct{ connection *Connection }

// Hold returns what an exporter embeds.
func Hold(c *Connection) Held { return Held{c} }

func (h Held) held() *Connection { return h.connection }
