package settle

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// Preview is what a person sees before carrying a debt. It has the obstacles and prices that Decide goes by. But a
// person carries all or nothing, isn't held to the bound, and may overrule each obstacle that doesn't refuse.
type Preview struct {
	Debt     int // its index
	Amount   decimal.Decimal
	Apart    time.Time // the time of the carry's items, or zero for now
	OwnCost  Money     // what Amount would have cost in its own period; zero if that is unknown
	NewCost  Money     // the most that it costs now; likewise
	Refused  string    // why it can't be carried, or ""
	Warnings []string
}

// PreviewCarry returns the preview for a debt of an account that was read anew. If the carry settles debts of other
// prices too, their previews follow.
func PreviewCarry(a Account, index int) []Preview {
	begin := func(i int) *settlement { return newSettlement(&a, i, Policy{}, time.Time{}) }
	s := begin(index)
	if len(a.Open.Others) == 0 {
		return []Preview{s.preview(s.debt.Carriable())}
	}
	group := a.together(index, make([]bool, len(a.Debts)))
	common := s.debt.Carriable()
	for _, i := range group {
		common = Common(common, a.Debts[i].Carriable())
	}
	var all []Preview
	for _, i := range group {
		all = append(all, begin(i).preview(common))
	}
	if all != nil && !slices.ContainsFunc(all, func(p Preview) bool { return p.Refused != "" }) {
		return all
	}
	if s.open.Apart.IsZero() {
		s.open.Obstacle = a.sharedLine(s.open, false)
	}
	p := s.preview(s.debt.Carriable())
	p.Apart = s.open.Apart
	return []Preview{p}
}

func (s *settlement) preview(amount decimal.Decimal) Preview {
	d := s.debt
	open := s.open
	p := Preview{Debt: s.index, Amount: amount}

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
			return Preview{Debt: s.index, Refused: o.Why}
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
	if open := s.open.Quote; open.Tiers != nil {
		now = open.money(open.AddsAtMost(amount))
	}
	return then, now
}
