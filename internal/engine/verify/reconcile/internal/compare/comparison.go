package compare

import (
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"
	"github.com/weir-relay/weir/machine"
)

// UncertainItem is an item that the provider may or may not have counted.
// It is public as reconcile.UncertainItem.
type UncertainItem struct {
	ID       int64           `json:"id"`
	Token    int64           `json:"-"` // lease_token, the fence of a recovery
	Identity [32]byte        `json:"-"`
	State    machine.State   `json:"state"`
	Value    decimal.Decimal `json:"value"`
	At       time.Time       `json:"timestamp"`
	Verdict  lane.Verdict    `json:"verdict"`
	Why      string          `json:"why"`
	Database string          `json:"database,omitempty"` // the label of the one that has it

	sibling *ledger.Sibling
	repeats bool // a twin has decided its verdict
}

// Status is the result of comparing a bucket with the provider's sum.
type Status string

// The statuses.
const (
	Agrees   Status = "agrees"    // the sums are equal
	Differs  Status = "differs"   // they are not
	InFlight Status = "in_flight" // can't be compared yet: an item may be on its way
	Unclear  Status = "unclear"   // equal, or nearly, in more than one way

	Forgotten Status = "forgotten" // can't be compared any more: weir may have removed a part of its sum
)

// Comparison is a bucket and the provider's sum. Callers get a copy as reconcile.Comparison: a new field belongs there too.
type Comparison struct {
	lane.Key
	Status     Status
	Formula    ledger.Formula
	Expected   decimal.Decimal
	Found      decimal.Decimal
	Items      int    // accepted ones that wait for confirmation
	Confirmed  int64  // events that were confirmed before
	Why        string // it is unclear, or can't be compared yet
	Doubts     []UncertainItem
	Candidates []Candidate
	Databases  []string // the labels of those that have something of the hour

	Label   string // of the database that it was made for
	Bucket  *Bucket
	Refused bool // weir has sent something, and the provider gives no sum

	InDoubt    bool // it has items that a failover has left in doubt
	Unsearched bool // the search for those has failed
}

// empty reports whether there is nothing to report: neither side has usage, and no drift is to be resolved.
func (f *Comparison) empty() bool {
	return f.Status == Agrees && f.Items == 0 && f.Confirmed == 0 && f.Found.IsZero() && len(f.Doubts) == 0 && !f.Bucket.Drifted
}

// Side returns which side has more: provider or weir; or unclear.
func (f *Comparison) Side() string {
	if f.Status == Unclear {
		return "unclear"
	}
	if f.Found.GreaterThan(f.Expected) {
		return "provider"
	}
	return "weir"
}

// Candidate is an item that would explain a difference.
// It is public as reconcile.Candidate.
type Candidate struct {
	ID       int64           `json:"id"`
	State    machine.State   `json:"state"`
	Value    decimal.Decimal `json:"value"`
	Why      string          `json:"why"`
	Database string          `json:"database,omitempty"` // the label of the one that has it
}

// DecidedByTwin reports whether a twin in another database, and not the sum, has decided the item's verdict.
func DecidedByTwin(d UncertainItem) bool { return d.repeats }
