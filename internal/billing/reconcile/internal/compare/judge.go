package compare

import (
	"errors"
	"fmt"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// judge compares what weir has sent for a bucket with the provider's sum. It changes nothing but the verdicts of the
// uncertain items.
func judge(b *Bucket, formula ledger.Formula, found decimal.Decimal) Comparison {
	c := b.hour(formula, found).Compare()
	f := Comparison{
		Key: b.Key, Status: c.Agreement, Why: c.Why, Formula: formula, Expected: c.Expected, Found: c.Found,
		Items: len(b.Shares), Confirmed: b.Confirmed.Events, Doubts: b.doubts, Bucket: b,
	}
	for i, finding := range c.Findings {
		f.Doubts[i].settle(finding.Verdict, "%s", finding.Why)
	}
	if c.Judged {
		f.Doubts = append(f.Doubts, b.reported...)
	}
	return f
}

// hour returns the bucket as plain values, with a sum of the provider.
func (b *Bucket) hour(formula ledger.Formula, found decimal.Decimal) proof.Hour {
	h := proof.Hour{
		Formula: formula, Sent: b.Expected(), Found: found, Blur: b.blur(formula, found), InFlight: b.inFlight, Until: b.until,
	}
	for _, d := range b.doubts {
		h.Uncertain = append(h.Uncertain, ledger.Event{Value: d.Value, At: d.At})
	}
	return h
}

// unknown returns the comparison of a bucket whose sum the provider refuses to tell.
func unknown(b *Bucket) Comparison {
	f := judge(b, b.formula, decimal.Zero)
	if b.Drifted && f.Status == proof.Agrees && f.Items == 0 && f.Confirmed == 0 && len(f.Doubts) == 0 {
		return f // its items were rejected: nothing is left to compare
	}
	f.Refused = f.Status == proof.Differs && !errors.Is(b.refusal, errOtherFormula)
	f.Status, f.Why, f.Found = proof.Unclear, b.refusal.Error(), decimal.Zero
	leaveUnclear(f.Doubts, f.Why)
	return f
}

// forget takes back all that the comparison has concluded from the sums.
func (f *Comparison) forget() {
	f.Status = proof.Forgotten
	f.Why = "retention may have removed some of this hour's sent items, so the sums prove nothing: ask the provider"
	for i := range f.Doubts {
		if d := &f.Doubts[i]; d.Verdict != proof.Reported {
			d.Verdict, d.Why = proof.CannotTell, f.Why
		}
	}
}

// settle sets the item's verdict, and its reason.
func (d *UncertainItem) settle(v proof.Verdict, format string, args ...any) {
	d.Verdict = v
	d.Why = fmt.Sprintf(format, args...)
}

func leaveUnclear(doubts []UncertainItem, why string) {
	for i := range doubts {
		doubts[i].Verdict, doubts[i].Why = proof.CannotTell, why
	}
}
