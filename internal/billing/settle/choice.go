package settle

import (
	"regexp"

	"github.com/shopspring/decimal"
)

// Choice is what a seller wants for all unbilled usage of one cause.
//
// "waive up to 500" waives a debt that would have cost at most so much, and leaves a dearer one as it is without a
// choice. "carry or waive up to 500" does that with what Carry can't carry.
type Choice string

// The choices. Without one, the remainder of a bill is written off within the limit, and a person is asked about more.
const (
	Waive Choice = "waive" // write off what the cause doesn't let a line take, whatever the limit is
	Carry Choice = "carry" // carry it like late usage; only for Unprorated and Uninvoiced
	Ask   Choice = "ask"   // ask a person, however little it is, unless it is free
)

var upTo = regexp.MustCompile(`^(?:(carry) or )?waive up to (\d+)$`)

// split returns the choice without its amount, and that amount if it has one.
func (c Choice) split() (Choice, decimal.NullDecimal) {
	parts := upTo.FindStringSubmatch(string(c))
	if parts == nil {
		return c, decimal.NullDecimal{}
	}
	return Choice(parts[1]), decimal.NewNullDecimal(decimal.RequireFromString(parts[2]))
}

// Suits reports whether a seller may make the choice for a cause. "" suits all.
func (c Choice) Suits(cause Cause) bool {
	plain, amount := c.split()
	switch {
	case amount.Valid && !cause.Rule().Priced:
		return false
	case plain == Carry:
		return cause == Unprorated || cause == Uninvoiced
	default:
		return plain == "" || plain == Waive || plain == Ask
	}
}

// ChoicesFor names the choices that suit a cause, for a message.
func ChoicesFor(cause Cause) string {
	switch {
	case Carry.Suits(cause):
		return `waive, carry or ask, or an amount in cents, as in "waive up to 500" or "carry or waive up to 500"`
	case cause.Rule().Priced:
		return `waive or ask, or an amount in cents, as in "waive up to 500"`
	default:
		return "waive or ask"
	}
}

// ChoiceFor returns the seller's choice for the usage of a cause, without its amount, or "".
func (p Policy) ChoiceFor(c Cause) Choice {
	plain, _ := p.Choices[c.Rule().Choice].split()
	return plain
}

// withinAmount reports whether all that is owed, with what was waived of the debt before, would have cost no more than
// the seller waives for its cause.
func (s *settlement) withinAmount() bool {
	d := s.debt
	_, amount := s.policy.Choices[d.Cause.Rule().Choice].split()
	if !amount.Valid || d.Own.Tiers == nil {
		return false
	}
	own := d.ownLine(s.owed, s.balance)
	own.Decided = own.Decided.Sub(s.givenUp())
	return own.Adds(s.givenUp().Add(s.owed)).LessThanOrEqual(amount.Decimal)
}
