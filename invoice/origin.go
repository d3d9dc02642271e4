package invoice

import (
	"fmt"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/settle"
)

// origin is why usage is on no line. That a line is missing tells nothing about it.
type origin int

// The origins, from the surest debt to the least sure. They are stored as numbers.
const (
	overlooked  origin = iota // it came late, or an event shows that a classic change of price has dropped it
	unprorated                // its price has gone without leaving a line, which may be meant as a waiver
	uninvoiced                // its subscription has, likewise
	unexplained               // weir doesn't know
	priceless                 // it may have had no price
)

// debt is accepted usage of one term that no line bills, for one reason.
type debt struct {
	settle.Term
	Origin origin
	Amount decimal.Decimal
	// Beside is the usage of its period at other prices: what is invoiced, and in Stored.debts the earlier debts too.
	Beside decimal.Decimal `json:",omitzero"`

	decided decimal.Decimal // comes before Amount on its own line; only Stored.debts sets it
}

// key stays the same while the debt grows.
func (d debt) key() string {
	if d.Price == "" {
		return fmt.Sprintf("%d/%s", d.Origin, d.Subscription)
	}
	return fmt.Sprintf("%s/%d", d.Subscription, d.End.Unix())
}
