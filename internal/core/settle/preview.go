package settle

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// Preview is what a person sees before carrying a debt. It has the obstacles and prices that Decide goes by. But a
// person carries all or nothing, isn't held to the bound, and may overrule each obstacle that doesn't refuse.
type Preview struct {
	Amount   decimal.Decimal
	OwnCost  Money  // what Amount would have cost in its own period; zero if that is unknown
	NewCost  Money  // the most that it costs now; likewise
	Refused  string // why it can't be carried, or ""
	Warnings []string
}

// PreviewCarry returns the preview for a debt that was read anew.
func PreviewCarry(d Debt, open Opening) Preview {
	s := newSettlement(&Account{Open: &open}, &d, Policy{}, time.Time{})
	p := Preview{Amount: d.Carriable()}

	obstacles := append([]Obstacle{s.causeObstacle()}, s.obstacles...)
	if p.Amount.IsZero() {
		obstacles = append(obstacles, notRebillable)
	}
	obstacles = append(obstacles, open.Obstacle, s.duplicateObstacle(p.Amount))
	if !d.Void { // what was carried from a void invoice is taken back at any price
		p.OwnCost, p.NewCost = s.costs(p.Amount)
		if d.Own.hasOtherBalance(open.Quote.Line) {
			obstacles = append(obstacles, otherBalance(d.Own.Line))
		}
		price := s.priceObstacle()
		if p.NewCost.Currency != p.OwnCost.Currency || p.NewCost.Amount.GreaterThan(p.OwnCost.Amount) {
			price = worst(price, mayCostMore)
		}
		obstacles = append(obstacles, price)
	}

	for _, o := range obstacles {
		if o.Refuses {
			return Preview{Refused: o.Why}
		}
		if why := o.shown(); why != "" && !slices.Contains(p.Warnings, why) {
			p.Warnings = append(p.Warnings, why)
		}
	}
	return p
}

// costs returns what an amount would have cost on the debt's own line, and the most that it costs on the open line.
// Each is zero if its price is unknown.
func (s *settlement) costs(amount decimal.Decimal) (then, now Money) {
	if own := s.debt.Own; own.Tiers != nil {
		then = own.money(s.debt.ownLine(amount, s.balance).Adds(amount))
	}
	if open := s.account.Open.Quote; open.Tiers != nil {
		now = open.money(open.AddsAtMost(amount))
	}
	return then, now
}
