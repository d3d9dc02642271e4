package compare

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// explain looks for the cause of a drift: the items of the bucket that would each explain the difference alone. A
// matching value is not enough: the provider must be able to see the item differently than weir does. If several items
// match, none is more likely than another, and Why says so: a person who acts on the wrong one may bill a customer too
// little.
func (f *Comparison) explain(ctx context.Context) error {
	add := func(d UncertainItem, why string) {
		if len(f.Candidates) < maxCandidates {
			c := Candidate{ID: d.ID, State: d.State, Value: d.Value, Why: why, Database: d.Database}
			f.Candidates = append(f.Candidates, c)
		}
	}
	if f.Status == proof.Unclear {
		for _, d := range f.Doubts {
			if d.Verdict != proof.Reported {
				add(d, string(d.Verdict)+": "+d.Why)
			}
		}
		return nil
	}
	for _, d := range f.Doubts {
		if !d.repeats && (d.Verdict == proof.Counted || d.Verdict == proof.CannotTell && f.adds(d)) {
			add(d, "uncertain, and the provider may have counted it")
		}
	}
	for _, d := range f.Bucket.refused {
		if f.adds(d) {
			add(d, "rejected, but the provider may have counted it")
		}
	}
	for _, p := range f.Bucket.Portions() {
		if len(f.Candidates) == maxCandidates {
			break
		}
		err := lane.Shards{p.In}.EachUsed(ctx, ledger.ByID(p.IDs), func(e *ledger.Entry) {
			switch d := asUncertain(p.In, e); {
			case e.State != machine.Accepted:
			case e.Resent && f.Formula != ledger.Last && f.adds(d):
				add(d, "sent again after a day, and the provider may have counted it twice")
			case f.lacks(d):
				add(d, "accepted, but the provider may not have counted it")
			}
		})
		if err != nil {
			return fmt.Errorf("look for candidates: %w", err)
		}
	}
	// If the sum needs all of the uncertain items, they are one explanation.
	if n := len(f.Candidates); n > 1 && !f.proven() {
		more := ""
		if n == maxCandidates {
			more = " or more"
		}
		f.Why = fmt.Sprintf("%d%s items could each explain the difference, and weir can't tell which one does", n, more)
	}
	return nil
}

// maxCandidates limits the candidates that are kept.
const maxCandidates = 20

// adds reports whether the item would make the difference if the provider had counted it once more than weir knows.
func (f *Comparison) adds(d UncertainItem) bool {
	if f.Formula == ledger.Last {
		return proof.Same(d.Value, f.Found)
	}
	return proof.Same(proof.Weight(d.Value, f.Formula), f.Found.Sub(f.Expected))
}

// lacks reports whether the item would make the difference if the provider hadn't counted it. For last values, only the
// latest item can.
func (f *Comparison) lacks(d UncertainItem) bool {
	if f.Formula == ledger.Last {
		sent := f.Bucket.Expected()
		return len(sent.Latest) > 0 && d.At.Unix() == sent.Latest[0].At.Unix()
	}
	return proof.Same(proof.Weight(d.Value, f.Formula), f.Expected.Sub(f.Found))
}

// proven reports whether the candidates are exactly the uncertain items that the provider's sum needs.
func (f *Comparison) proven() bool {
	counted := 0
	for _, d := range f.Doubts {
		if d.Verdict == proof.Counted && !d.repeats {
			counted++
		}
	}
	return counted == len(f.Candidates)
}
