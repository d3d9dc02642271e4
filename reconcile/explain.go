package reconcile

import (
	"context"
	"errors"
	"fmt"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// explain looks for the cause of a drift: the items of the bucket that would each explain the difference alone. A
// matching value is not enough: the provider must be able to see the item differently than weir does. If several items
// match, none is more likely than another, and Why says so: a person who acts on the wrong one may bill a customer too
// little.
func (r *Reconciler) explain(ctx context.Context, f *Comparison) error {
	if f.Status == Unclear {
		for _, d := range f.Doubts {
			if d.Verdict != Reported && len(f.Candidates) < maxCandidates {
				f.Candidates = append(f.Candidates, Candidate{d.ID, d.State, d.Value, string(d.Verdict) + ": " + d.Why, d.Database})
			}
		}
		return nil
	}
	difference := f.Found.Sub(f.Expected)
	add := func(database string, id int64, state machine.State, value decimal.Decimal, why string) error {
		if len(f.Candidates) == maxCandidates {
			return errFull
		}
		f.Candidates = append(f.Candidates, Candidate{id, state, value, why, database})
		return nil
	}
	err := func() error {
		for _, d := range f.Doubts {
			if !d.repeats && (d.Verdict == Counted || d.Verdict == CannotTell && f.adds(&d, difference)) {
				if err := add(d.Database, d.ID, d.State, d.Value, "uncertain, and the provider may have counted it"); err != nil {
					return err
				}
			}
		}
		for _, d := range f.bucket.refused {
			if f.adds(&d, difference) {
				if err := add(d.Database, d.ID, d.State, d.Value, "rejected, but the provider may have counted it"); err != nil {
					return err
				}
			}
		}
		for _, p := range f.bucket.portions {
			err := p.in.each(ctx, func(v *row) error {
				u, ok := r.config.Records.Usage(&v.item)
				if !ok || u.Cancels != nil || v.state != machine.Accepted {
					return nil
				}
				d := UncertainItem{Value: u.Value, At: u.At}
				switch {
				case v.repeated && f.Formula != Last && f.adds(&d, difference):
					return add(p.in.Label, v.item.ID, v.state, u.Value, "sent again after a day, and the provider may have counted it twice")
				case f.lacks(&d, difference):
					return add(p.in.Label, v.item.ID, v.state, u.Value, "accepted, but the provider may not have counted it")
				}
				return nil
			}, byIDSQL, p.ids())
			if err != nil {
				return err
			}
		}
		return nil
	}()
	if err != nil && !errors.Is(err, errFull) {
		return fmt.Errorf("look for candidates: %w", err)
	}
	// If the sum needs all of the uncertain items, they are one explanation.
	if n := len(f.Candidates); n > 1 && !f.proven() {
		more := ""
		if n == maxCandidates {
			more = " or more"
		}
		f.Why = fmt.Sprintf("%d%s items would explain it equally: it can't be told which", n, more)
	}
	return nil
}

// maxCandidates limits the candidates that are kept.
const maxCandidates = 20

// errFull ends the search for candidates.
var errFull = errors.New("enough candidates")

// adds reports whether the item would make the difference if the provider had counted it once more than weir knows.
func (f *Comparison) adds(d *UncertainItem, difference decimal.Decimal) bool {
	if f.Formula == Last {
		return same(d.Value, f.Found)
	}
	return same(weight(d, f.Formula), difference)
}

// lacks reports whether the item would make the difference if the provider hadn't counted it. For last values, only the
// latest item can.
func (f *Comparison) lacks(d *UncertainItem, difference decimal.Decimal) bool {
	if f.Formula == Last {
		sent := f.bucket.expected()
		return len(sent.last) > 0 && d.At.Unix() == sent.last[0].at
	}
	return same(weight(d, f.Formula), difference.Neg())
}

// proven reports whether the candidates are exactly the uncertain items that the provider's sum needs.
func (f *Comparison) proven() bool {
	counted := 0
	for _, d := range f.Doubts {
		if d.Verdict == Counted && !d.repeats {
			counted++
		}
	}
	return counted == len(f.Candidates)
}
