package verdict

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Facts is the column of that name: what is needed to compare a line again, and to carry its usage forward.
type Facts struct {
	Line    LineFacts      `json:"Line"`
	Meter   string         `json:"Meter"`
	Formula ledger.Formula `json:"Formula"`
	Why     string         `json:"Why,omitempty"`   // it can never be compared
	Terms   *feeds.Terms   `json:"Terms,omitempty"` // nil until they were needed
	// Follows is the line before it in its invoice's period. That ages sooner, so it isn't in every comparison.
	Follows EarlierLine `json:"Follows,omitzero"`
	// Until is when the line's meter was deactivated, if another has its event name now.
	Until time.Time `json:"Until,omitzero"`

	// The latest comparison has set these.
	Model     int64           `json:"Model,omitempty"`   // the first accepted item of the line
	ModelIn   string          `json:"ModelIn,omitempty"` // the label of its database
	Shared    *Shared         `json:"Shared,omitempty"`
	Late      decimal.Decimal `json:"Late"`                // what it lacks of items that came after it was fixed
	Crossed   bool            `json:"Crossed,omitempty"`   // a window has usage of both sides of a bound, so the difference may be another
	CarryOpen bool            `json:"CarryOpen,omitempty"` // the line is replaced, and what was carried from it may not be billed
	Divided   bool            `json:"Divided,omitempty"`   // the amounts are in the price's unit, or rounded
	Guessed   bool            `json:"Guessed,omitempty"`   // an item of the line may have been sent to another meter
	Repriced  bool            `json:"Repriced,omitempty"`  // a price has ended within it
	Pricing   int             `json:"Pricing,omitempty"`   // Unproven, or less if its usage may be carried
	Unowed    decimal.Decimal `json:"Unowed,omitzero"`     // what an earlier release has found without a price
	Withdrawn decimal.Decimal `json:"Withdrawn,omitzero"`  // see settle.Debt
	Swallowed decimal.Decimal `json:"Swallowed,omitzero"`  // see settle.Invoiced
	Dividing  bool            `json:"Dividing,omitempty"`  // a window across a bound is about to be divided
	Rounded   bool            `json:"Rounded,omitempty"`   // the line may have a fraction that it doesn't show
	Waited    bool            `json:"Waited,omitempty"`    // weir has kept an item waiting that the line lacks
	Shares    []Share         `json:"Shares,omitempty"`    // see Result.uncarried
	Gap       settle.Gap      `json:"Gap,omitzero"`        // of a line, only CarriedIn, and Peak if it lacks timely usage
	Missed    feeds.Span      `json:"Missed,omitzero"`     // when the usage was that a line may have missed
	Twins     []string        `json:"Twins,omitempty"`     // the keys of the lines that have billed some of its usage, or may have

	// Question is set for a gap that is a debt only until the seller says that its kind is free.
	Question *Question `json:"Question,omitempty"`
	// AwaitsSignUp is the usage of a gap that is too recent to be a debt, if its customer has never had a subscription.
	AwaitsSignUp decimal.Decimal `json:"AwaitsSignUp,omitzero"`
	// Misdated is the correction of a maximum that the line has billed, but that is dated before its price began.
	Misdated decimal.Decimal `json:"Misdated,omitzero"`
	// LastMinute is what a subscription's last line is owed of the minute in which the subscription has ended.
	LastMinute decimal.Decimal `json:"LastMinute,omitzero"`
}

// EarlierLine is what a line must know of the one before it.
type EarlierLine struct {
	End   time.Time `json:"End"`
	Price string    `json:"Price"`
	Void  bool      `json:"Void"`
}

// Unproven is the least Facts.Pricing at which nobody carries usage.
const Unproven = 2

// LineFacts is a Line whose JSON has all fields.
type LineFacts struct {
	Invoice      string          `json:"Invoice"`
	Customer     string          `json:"Customer"`
	Subscription string          `json:"Subscription"`
	Price        string          `json:"Price"`
	Start        time.Time       `json:"Start"`
	End          time.Time       `json:"End"`
	Quantity     decimal.Decimal `json:"Quantity"`
	Notes        []string        `json:"Notes"`
	Aliases      []string        `json:"Aliases,omitempty"`
	ReplacedBy   string          `json:"ReplacedBy,omitempty"`
	feeds.Details
}

// offer notes where an item of the line is, and proposes it as the model for those that carry usage forward.
func (r *Result) offer(it *ledger.Entry) {
	r.Facts.Guessed = r.Facts.Guessed || it.Guessed
	if it.Lacking == "" {
		r.source = cmp.Or(r.source, it.Database)
		r.spread = r.spread || it.Copied || r.source != it.Database
	}
	if (!it.Accepted.IsZero() || expired(it)) && !it.Abandoned && (r.Model == nil || it.Rank() < r.Model.Rank()) {
		r.Model = it
		r.Facts.Model = it.ID
		r.Facts.ModelIn = it.Database
	}
}

// noteWithdrawn adds up the items that a person has abandoned, less those that have replaced them.
func (r *Result) noteWithdrawn(it *ledger.Entry) {
	if it.Abandoned {
		r.Facts.Withdrawn = r.Facts.Withdrawn.Add(UnitsOf(it, r.Facts.Formula))
	}
	if strings.Contains(it.SubjectRef, "~") {
		r.Facts.Withdrawn = r.Facts.Withdrawn.Sub(UnitsOf(it, r.Facts.Formula))
	}
}

// Fresh returns the line without a result.
func (f *Facts) Fresh() Result {
	r := Result{Line: feeds.Line(f.Line), Meter: f.Meter, Status: NotCompared, Why: f.Why}
	r.Notes = slices.Clone(r.Notes)
	r.Facts = Facts{Line: f.Line, Meter: f.Meter, Formula: f.Formula, Why: f.Why, Terms: f.Terms, Follows: f.Follows}
	r.Facts.Until = f.Until
	return r
}

// Complete turns the result of a comparison into the one that is stored. A report shows another sender's line as
// different, but it is no debt of this lane.
func (r *Result) Complete() {
	r.Facts.Shares = r.uncarried()
	if r.Status != Differs || r.LacksTimely() {
		r.Facts.Missed = feeds.Span{}
	}
	if r.foreign && r.Status == Differs {
		r.excuse("this lane has sent no usage for the line, so another sender has reported what it bills")
	}
}

// Question marks a gap that an answer would make free.
type Question struct {
	Answer string         `json:"answer"` // see freeusage.Kind.Answer
	Kind   freeusage.Kind `json:"kind"`
}

// Period returns when the line's billing period began. An invoice item may be on a later period's invoice.
func (l *LineFacts) Period() time.Time {
	return ledger.Earlier(cmp.Or(l.InvoiceStart, l.Start), l.Start)
}

// Invoiced returns what the line bills, for package settle.
func (r *Result) Invoiced() settle.Invoiced {
	l := settle.Invoiced{
		Subscription: r.Subscription, Price: r.Price, Start: r.Start, End: r.End,
		Period: r.Facts.Line.Period(), Fixed: r.Fixed, Quantity: r.Quantity, Swallowed: r.Facts.Swallowed,
		Lacks: r.Shortfall(), Void: r.Void, Forgiven: r.Forgiven, Interim: r.Interim,
	}
	if r.End.After(r.Fixed.Add(time.Minute)) {
		l.End = l.Start
	} else if r.HasCause(AtEnd) || !r.Facts.LastMinute.IsZero() {
		l.End = l.End.Add(time.Minute)
	}
	return l
}

// Gap returns stored usage without a line. Of one that an earlier release has stored, the name tells the cause.
func (r *Result) Gap() settle.Gap {
	g := r.Facts.Gap
	g.Name = strings.TrimPrefix(r.Item, r.Meter+"/")
	g.Used = settle.Span{Start: r.Start, End: r.End}
	g.Decided = r.Decided
	named, _, _ := strings.Cut(g.Name, "/")
	switch {
	case g.Cause != "":
	case named != string(NoLine):
		g.Cause = settle.Cause(named)
	case r.Facts.Pricing < Unproven && r.Facts.Unowed.IsZero():
		g.Cause = settle.Mixed
	default:
		g.Cause = settle.Unknown
	}
	return g
}
