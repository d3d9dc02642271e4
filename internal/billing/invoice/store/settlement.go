package store

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/machine"
)

// Decision says how much of a line's difference is carried forward or written off.
type Decision struct {
	Lane     string          `json:"lane"`
	Invoice  string          `json:"invoice"` // "" for usage that has no line
	Customer string          `json:"customer"`
	Meter    string          `json:"meter"`
	Start    time.Time       `json:"period_start"`
	End      time.Time       `json:"period_end"`
	Amount   decimal.Decimal `json:"amount"`
	Refused  string          `json:"refused,omitempty"` // why the usage can't be carried forward
	Warning  string          `json:"warning,omitempty"` // why carrying it may bill too much
	// OwnCost is what carried usage would have cost in its own period, and NewCost the most that it costs now.
	OwnCost Cost `json:"own_cost,omitzero"`
	NewCost Cost `json:"new_cost,omitzero"`
	// Intent says what a write-off means: "waived" or "billed_by_hand". Without one, a later correction needs a person.
	Intent string `json:"intent,omitempty"`
}

// Settlement is a Decision that isn't applied yet.
type Settlement struct {
	Decision
	line   *Stored          // as it was when this was planned
	items  *[]carriedItem   // nil for a write-off; a pointer keeps Settlement comparable
	until  time.Time        // the decision may be taken back until then: the column review_until
	byHand bool             // the customer may have paid for what is written off: see openSQL
	with   *Settlement      // of another line, which the same items settle; it may have a further one
	made   *settle.Decision // nil for a person's write-off
	reason string           // the policy's
}

// Include lets the items of a carry settle another line too, whose own plan has the same amount.
func (s *Settlement) Include(other *Settlement) {
	other.with = s.with
	s.with = other
}

// All returns the settlement, and those that it includes.
func (s *Settlement) All() (all []*Settlement) {
	for ; s != nil; s = s.with {
		all = append(all, s)
	}
	return all
}

// Settles reports whether the settlement is about a line, or includes one that is.
func (s *Settlement) Settles(line *Stored) bool {
	return slices.ContainsFunc(s.All(), func(part *Settlement) bool { return part.line.ID == line.ID })
}

// carriedItem is enqueued once, or once for each event that a meter counts.
type carriedItem struct {
	*machine.Item
	copies int64
}

// Cost is money before tax, in the currency's smallest unit.
type Cost struct {
	Amount   decimal.Decimal `json:"amount"`
	Currency string          `json:"currency"` // with its unit, as in "cents (USD)"; "" if the cost is unknown
}

func (c Cost) String() string {
	if c.Currency == "" {
		return "unknown"
	}
	return settle.Money(c).String()
}

// newSettlement returns a settlement of a line, without an amount.
func newSettlement(s *Stored) *Settlement {
	d := Decision{Lane: s.Lane, Invoice: s.Invoice, Customer: s.Customer, Meter: s.Meter, Start: s.Start, End: s.End}
	return &Settlement{Decision: d, line: s}
}

// PlanWriteOff returns the decision to leave a line's open difference as it is.
func PlanWriteOff(s *Stored) *Settlement {
	plan := newSettlement(s)
	if s.Unsettled {
		debt := s.Debt()
		plan.Amount = debt.WriteOff("").WrittenOff
	}
	return plan
}

// Refuse returns a settlement that does nothing, and says why.
func Refuse(s *Stored, why string) *Settlement {
	plan := PlanWriteOff(s)
	plan.Refused = why
	return plan
}

// PlanPreviewed returns the settlement for a person's carry to the open line. It says if that is refused.
func PlanPreviewed(ctx context.Context, c *scope.Config, s *Stored, preview settle.Preview, open *settle.Opening, now time.Time,
) (*Settlement, error) {
	if preview.Refused != "" {
		return Refuse(s, preview.Refused), nil
	}
	plan := newSettlement(s)
	plan.Amount = preview.Amount
	plan.OwnCost = Cost(preview.OwnCost)
	plan.NewCost = Cost(preview.NewCost)
	plan.Warning = strings.Join(preview.Warnings, "; ")
	plan.until = open.Closes
	plan.made = &settle.Decision{Carried: plan.Amount, Dated: preview.Apart, Apart: !preview.Apart.IsZero()}
	if plan.OwnCost.Currency != "" && plan.OwnCost.Currency == plan.NewCost.Currency {
		plan.made.OwnCost = plan.OwnCost.Amount
		plan.made.Onto = &open.Quote.Line
	}
	unsendable, err := makeItems(ctx, c, plan, cmp.Or(preview.Apart, now))
	plan.Refused = unsendable.Obstacle().Why
	return plan, err
}

// PlanDecision returns the settlement for a decision of the policy, or why its items can't be made. open may be nil
// if nothing is carried.
func PlanDecision(ctx context.Context, c *scope.Config, s *Stored, made settle.Decision, v settle.Verdict,
	p settle.Policy, open *settle.Opening, now time.Time,
) (*Settlement, settle.Unsendable, error) {
	plan := newSettlement(s)
	plan.Amount = made.Carried
	plan.byHand = made.Amends.IsPositive()
	plan.made = &made
	if made.Carried.IsZero() {
		plan.reason = reason(plan, v, made, p)
		return plan, settle.Unsendable{}, nil
	}
	plan.until = open.Closes
	if made.Floor.IsPositive() { // a correction of the open line may call for amends, even after its invoice
		plan.until = open.Closes.Add(Recent)
	}
	plan.OwnCost = Cost{Amount: v.OwnCost, Currency: open.Quote.Currency}
	plan.NewCost = Cost{Amount: v.NewCost, Currency: open.Quote.Currency}
	plan.reason = reason(plan, v, made, p)
	unsendable, err := makeItems(ctx, c, plan, cmp.Or(made.Dated, now))
	return plan, unsendable, err
}
