package compare

import (
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// UncertainItem is an item that the provider may or may not have counted.
type UncertainItem struct {
	ID       int64           `json:"id"`
	Token    int64           `json:"-"` // lease_token, the fence of a recovery
	Identity [32]byte        `json:"-"`
	State    machine.State   `json:"state"`
	Value    decimal.Decimal `json:"value"`
	At       time.Time       `json:"timestamp"`
	Verdict  proof.Verdict   `json:"verdict"`
	Why      string          `json:"why"`
	Database string          `json:"database,omitempty"` // the label of the one that has it

	sibling *ledger.Sibling
	repeats bool // a twin has decided its verdict
}

// Comparison is a bucket and the provider's sum.
type Comparison struct {
	lane.Key
	Status     proof.Status    `json:"status"`
	Formula    ledger.Formula  `json:"formula"`
	Expected   decimal.Decimal `json:"expected"`
	Found      decimal.Decimal `json:"found"`
	Items      int             `json:"items"`         // accepted ones that wait for confirmation
	Confirmed  int64           `json:"confirmed"`     // events that were confirmed before
	Why        string          `json:"why,omitempty"` // it is unclear, or can't be compared yet
	Doubts     []UncertainItem `json:"doubts,omitempty"`
	Candidates []Candidate     `json:"candidates,omitempty"`
	Databases  []string        `json:"databases,omitempty"` // the labels of those that have something of the hour

	Label   string  `json:"-"` // of the database that it was made for
	Bucket  *Bucket `json:"-"`
	Refused bool    `json:"-"` // weir has sent something, and the provider gives no sum

	InDoubt    bool `json:"-"` // it has items that a failover has left in doubt
	Unsearched bool `json:"-"` // the search for those has failed
}

// empty reports whether there is nothing to report: neither side has usage, and no drift is to be resolved.
func (f *Comparison) empty() bool {
	return f.Status == proof.Agrees && f.Items == 0 && f.Confirmed == 0 && f.Found.IsZero() && len(f.Doubts) == 0 && !f.Bucket.Drifted
}

// Side returns which side has more: provider or weir; or unclear.
func (f *Comparison) Side() string {
	if f.Status == proof.Unclear {
		return "unclear"
	}
	if f.Found.GreaterThan(f.Expected) {
		return "provider"
	}
	return "weir"
}

// Candidate is an item that would explain a difference.
type Candidate struct {
	ID       int64           `json:"id"`
	State    machine.State   `json:"state"`
	Value    decimal.Decimal `json:"value"`
	Why      string          `json:"why"`
	Database string          `json:"database,omitempty"` // the label of the one that has it
}

// Lacks reports whether the provider may have dropped items: it has less than weir, or gives no sum, as for a customer
// that it doesn't know.
func (f *Comparison) Lacks() bool {
	return f.Status == proof.Differs && f.Side() == "weir" || f.Status == proof.Unclear && f.Refused
}

// Proven is what the provider's sum proves about an uncertain item, and the recovery that follows.
type Proven struct {
	machine.Recovery // To is machine.None if nothing follows
	Verdict          proof.Verdict
}

// Verdicts returns the recoveries of the bucket's uncertain items in Config.DB. It decides those of all databases together:
// either all are in the sum, or none is.
// If the sum has only some of them, they stay uncertain: the sum can't tell two items of the same value
// apart, and if weir sent the wrong one again, the other would stand for both.
func (f *Comparison) Verdicts() []Proven {
	var bySum []proof.Verdict
	for _, d := range f.Doubts {
		if d.Verdict != proof.Reported && !d.repeats {
			bySum = append(bySum, d.Verdict)
		}
	}
	mixed := !proof.Unanimous(bySum)
	out := make([]Proven, 0, len(f.Doubts))
	for _, d := range f.Doubts {
		if d.Database != f.Label {
			continue
		}
		p := Proven{Verdict: d.Verdict}
		p.Ref, p.Identity = machine.Ref{ID: d.ID, Token: d.Token}, d.Identity
		p.Why = lane.Describe(f.Key) + ": " + d.Why
		switch {
		case d.Verdict == proof.Reported:
			p.To = machine.Rejected
		case mixed && !d.repeats:
			p.Verdict = proof.CannotTell
			p.Why = fmt.Sprintf("%s: the provider has %s, weir sent %s, and only some of %d uncertain items have arrived: "+
				"look for their identifiers in the provider's request log",
				lane.Describe(f.Key), f.Found, f.Expected, len(bySum))
		case d.Verdict == proof.Counted:
			p.To = machine.Accepted
		case d.Verdict == proof.NotCounted:
			p.To = machine.Pending
		}
		out = append(out, p)
	}
	return out
}
