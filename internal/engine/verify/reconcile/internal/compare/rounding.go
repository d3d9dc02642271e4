package compare

import (
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/proof"
)

// blur returns how far the provider's sum of the bucket may be off.
func (b *Bucket) blur(formula ledger.Formula, found decimal.Decimal) decimal.Decimal {
	values := []decimal.Decimal{b.Confirmed.Sum, b.aliased}
	for _, s := range b.Shares {
		values = append(values, s.Value)
	}
	for _, d := range b.doubts {
		values = append(values, d.Value)
	}
	whole := found.IsInteger()
	size := decimal.Zero
	for _, v := range values {
		whole = whole && v.IsInteger()
		size = size.Add(v.Abs())
	}
	if whole || formula != ledger.Sum {
		return decimal.Zero
	}
	return proof.Blur(b.Confirmed.Events+b.aliasedEvents+int64(len(b.Shares)+len(b.doubts)), size)
}

// withoutHidden returns the bucket without the items that are so small that rounding could hide their loss.
func (b *Bucket) withoutHidden() *Bucket {
	off := b.blur(b.formula, b.found)
	rest := *b
	rest.Shares = slices.DeleteFunc(slices.Clone(b.Shares), func(s Share) bool {
		return !s.Value.IsZero() && s.Value.Abs().LessThan(off)
	})
	return &rest
}
