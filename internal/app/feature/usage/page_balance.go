package usage

import (
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/balance"
)

// sheet is a meter's line A = B = C = D.
type sheet struct {
	balance.Meter
	AB, BC, CD  gap
	Adds        bool // last values don't
	Unexplained bool
}

// gap is the difference between two places.
//
// Invariant: Amount is the sum of the reasons' amounts.
type gap struct {
	Amount  decimal.Decimal
	Reasons []gapReason
	Warn    bool
}

// gapReason is a part of a gap. It has a link if it waits for somebody.
type gapReason struct {
	Amount      decimal.Decimal
	Words, Link string
}

func newGap(from, to decimal.Decimal, reasons ...gapReason) gap {
	g := gap{Amount: to.Sub(from)}
	for _, r := range reasons {
		if !r.Amount.IsZero() {
			g.Reasons, g.Warn = append(g.Reasons, r), g.Warn || r.Link != ""
		}
	}
	return g
}

func (c *site) sheet(m balance.Meter) sheet {
	b := m.Balance
	unexplained := b.B.Add(b.Strays).Sub(b.A)
	return sheet{
		Meter: m, Adds: m.Aggregate != "last", Unexplained: !unexplained.IsZero(),
		AB: newGap(b.A, b.B,
			gapReason{b.Strays.Neg(), "held before aggregation", "#held"},
			gapReason{unexplained, "unexplained", "#main"}),
		BC: newGap(b.B, b.C,
			gapReason{b.Open.Neg(), "in windows that are still open", ""},
			gapReason{b.Held.Neg(), "held", "#held"},
			gapReason{b.Unbilled.Neg(), "that need no item of their own: free, in shadow mode, too small to bill, or " +
				"billed with another window", ""},
			gapReason{b.Corrected, "corrected after a failover, or because the provider had too little", ""}),
		CD: newGap(b.C, b.D,
			gapReason{b.Sending.Neg(), "on their way", ""},
			gapReason{b.Uncompared.Neg(), "accepted and not compared yet", ""},
			gapReason{b.Waiting.Neg(), "in the queue, waiting for you", c.Link("/queue")},
			gapReason{b.Abandoned.Neg(), "abandoned", ""},
			gapReason{b.Removed().Neg(), "in items that were removed or rewritten", ""},
			gapReason{b.Differs, "in hours where the provider's sum differs", c.Link("/reconcile")},
			gapReason{b.Acknowledged, "in differences that somebody has acknowledged", ""}),
	}
}
