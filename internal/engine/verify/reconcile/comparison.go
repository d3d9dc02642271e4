package reconcile

import (
	"fmt"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/proof"
	"github.com/weir-relay/weir/machine"
)

// Key identifies a bucket of a lane: the usage of one Customer on one Meter (its event name) in one Hour (its start, UTC),
// in a Mode. In JSON these are mode, meter, customer and hour.
type Key = lane.Key

// Status is the result of comparing a bucket with the provider's sum. It is a string.
type Status = compare.Status

// The statuses.
const (
	Agrees   Status = compare.Agrees   // "agrees": the sums are equal
	Differs  Status = compare.Differs  // "differs": they are not
	InFlight Status = compare.InFlight // "in_flight": can't be compared yet, since an item may be on its way
	Unclear  Status = compare.Unclear  // "unclear": equal, or nearly, in more than one way

	Forgotten Status = compare.Forgotten // "forgotten": can't be compared any more, since weir may have removed a part of its sum
)

// UncertainItem is an item that the provider may or may not have counted.
//
//   - ID, Identity and State are the item's. Token is its lease_token, the fence of a recovery.
//   - Value and At are its usage.
//   - Verdict and Why say what the sum proves about it.
//   - Database is the label of the one that has it.
//
// In JSON it has id, state, value, timestamp, verdict, why and database.
type UncertainItem = compare.UncertainItem

// Verdict is what the provider's sum proves about an uncertain item. It is a string.
type Verdict = lane.Verdict

// The verdicts.
const (
	Counted    Verdict = lane.Counted    // "counted"
	NotCounted Verdict = lane.NotCounted // "not_counted"
	CannotTell Verdict = lane.CannotTell // "cannot_tell"
	Reported   Verdict = lane.Reported   // "reported": the provider's error report names it, so it was refused
)

// Candidate is an item that would explain a difference. It has the item's ID, State and Value, Why it would, and the label
// of the Database that has it. JSON has these names in lower case.
type Candidate = compare.Candidate

// Comparison is a bucket and the provider's sum.
type Comparison struct {
	Key
	Status     Status          `json:"status"`
	Formula    ledger.Formula  `json:"formula"`
	Expected   decimal.Decimal `json:"expected"`
	Found      decimal.Decimal `json:"found"`
	Items      int             `json:"items"`         // accepted ones that wait for confirmation
	Confirmed  int64           `json:"confirmed"`     // events that were confirmed before
	Why        string          `json:"why,omitempty"` // it is unclear, or can't be compared yet
	Doubts     []UncertainItem `json:"doubts,omitempty"`
	Candidates []Candidate     `json:"candidates,omitempty"`
	Databases  []string        `json:"databases,omitempty"` // the labels of those that have something of the hour

	label   string // of the database that it was made for
	bucket  *compare.Bucket
	refused bool // weir has sent something, and the provider gives no sum

	inDoubt    bool // it has items that a failover has left in doubt
	unsearched bool // the search for those has failed

}

// Lacks reports whether the provider may have dropped items: it has less than weir, or gives no sum, as for a customer
// that it doesn't know.
func (f *Comparison) Lacks() bool {
	return f.Status == Differs && f.Side() == "weir" || f.Status == Unclear && f.refused
}

// Side returns which side has more: provider or weir; or unclear.
func (f *Comparison) Side() string { return f.unpack().Side() }

// Proven is what the provider's sum proves about an uncertain item, and the recovery that follows.
type Proven struct {
	machine.Recovery // To is machine.None if nothing follows
	Verdict          Verdict
}

// Verdicts returns the recoveries of the bucket's uncertain items in Config.DB. It decides those of all databases together:
// either all are in the sum, or none is.
// If the sum has only some of them, they stay uncertain: the sum can't tell two items of the same value
// apart, and if weir sent the wrong one again, the other would stand for both.
func (f *Comparison) Verdicts() []Proven {
	var bySum []proof.Verdict
	for _, d := range f.Doubts {
		if d.Verdict != Reported && !compare.DecidedByTwin(d) {
			bySum = append(bySum, proof.Verdict(d.Verdict))
		}
	}
	mixed := !proof.Unanimous(bySum)
	out := make([]Proven, 0, len(f.Doubts))
	for _, d := range f.Doubts {
		if d.Database != f.label {
			continue
		}
		p := Proven{Verdict: d.Verdict}
		p.Ref, p.Identity = machine.Ref{ID: d.ID, Token: d.Token}, d.Identity
		p.Why = lane.Describe(f.Key) + ": " + d.Why
		switch {
		case d.Verdict == Reported:
			p.To = machine.Rejected
		case mixed && !compare.DecidedByTwin(d):
			p.Verdict = CannotTell
			p.Why = fmt.Sprintf("%s: the provider has %s, weir sent %s, and %d items are uncertain, of which it has some: look for their identifiers in its log of requests",
				lane.Describe(f.Key), f.Found, f.Expected, len(bySum))
		case d.Verdict == Counted:
			p.To = machine.Accepted
		case d.Verdict == NotCounted:
			p.To = machine.Pending
		}
		out = append(out, p)
	}
	return out
}

// unpack returns a copy for the internal packages, which work with fields that callers don't see.
func (f *Comparison) unpack() *compare.Comparison {
	return &compare.Comparison{
		Key: f.Key, Status: f.Status, Formula: f.Formula, Expected: f.Expected, Found: f.Found, Items: f.Items,
		Confirmed: f.Confirmed, Why: f.Why, Doubts: f.Doubts, Candidates: f.Candidates, Databases: f.Databases,
		Label: f.label, Bucket: f.bucket, Refused: f.refused, InDoubt: f.inDoubt, Unsearched: f.unsearched,
	}
}

// pack is the opposite of unpack.
func pack(f *compare.Comparison) Comparison {
	return Comparison{
		Key: f.Key, Status: f.Status, Formula: f.Formula, Expected: f.Expected, Found: f.Found, Items: f.Items,
		Confirmed: f.Confirmed, Why: f.Why, Doubts: f.Doubts, Candidates: f.Candidates, Databases: f.Databases,
		label: f.Label, bucket: f.Bucket, refused: f.Refused, inDoubt: f.InDoubt, unsearched: f.Unsearched,
	}
}
