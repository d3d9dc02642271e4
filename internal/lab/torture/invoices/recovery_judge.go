package invoices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// RecoveryResult says what has become of the second part of a seed.
type RecoveryResult struct {
	Story        string
	Lines        int
	Strict       int // of those, lines that had to equal the model, without a person
	Moved        int // lines whose floats add a cent or more by their digits after the hundredths
	Overcharged  int // cents, before any refund
	Undercharged int // cents
	Calls        int // items, hours and invoice lines that wait for a person
	Packed       int // items
}

func (r RecoveryResult) String() string {
	return fmt.Sprintf("%s: %d lines, %d that had to be equal, %d moved by floats, "+
		"%d cents undercharged, %d cents overcharged, %d calls for a person, %d items packed",
		r.Story, r.Lines, r.Strict, r.Moved, r.Undercharged, r.Overcharged, r.Calls, r.Packed)
}

// cents returns the least and the most that a line may charge for rows. They differ only next to half a cent, where the
// digits that Stripe doesn't take may decide.
func cents(rows []*row) (least, most quantity) {
	var total decimal.Decimal
	for _, r := range rows {
		total = total.Add(decimal.RequireFromString(r.value.String() + r.digits))
	}
	total = total.Shift(2)
	blur := decimal.New(1, -6)
	return quantity(total.Sub(blur).Round(0).IntPart()), quantity(total.Add(blur).Round(0).IntPart())
}

// recoveryLine is an account's line by the model.
type recoveryLine struct {
	least     quantity // what the database has in the end
	most      quantity // what was really used
	inDoubt   quantity // by which a repair that trusts late sums may exceed that
	unnoticed quantity // the largest difference that the invoice doesn't show
	strict    bool     // weir must bill it rightly, and by itself
}

func (r *recovery) line(a *account) (l recoveryLine) {
	kept := slices.DeleteFunc(slices.Clone(a.used), func(u *row) bool { return slices.Contains(a.forgotten, u) })
	l.least, _ = cents(kept)
	_, l.most = cents(a.used)
	if r.hasLateSums() {
		_, l.inDoubt = cents(a.doubtful)
	}
	if !r.rules.QuantityDecimal {
		l.unnoticed = unit - 1
	}
	// Stripe still knows the identifiers of the lost items, and says which ones are repeated.
	recognised := !a.recordedAt.IsZero() && a.recordedAt.Sub(r.hour) < horizon && !r.stream
	l.strict = l.inDoubt == 0 && (!a.lostItems || recognised)
	return l
}

// verdict returns what is wrong with a line for which weir calls a person so often, or "".
func (l recoveryLine) verdict(billed quantity, calls int) string {
	off := max(billed-l.most, l.least-billed, 0)
	switch {
	case billed > l.most+l.inDoubt:
		return wrongBill + ": too much"
	case l.strict && off > 0:
		return wrongBill
	case l.strict && calls > 0:
		return "false alarm"
	case off > l.unnoticed && calls == 0:
		return wrongBill + " in silence"
	}
	return ""
}

const callsSQL = `
SELECT (SELECT count(*)
          FROM weir.outbox o JOIN weir.deliveries d USING (id)
         WHERE o.tenant_key = $1 AND d.state IN ('quarantined', 'rejected', 'uncertain'))
     + (SELECT count(*) FROM weir.drifts WHERE customer = $2 AND resolved_at IS NULL)`

// judge compares each account's line with the model.
func (w *recoveryWorld) judge(ctx context.Context) (result RecoveryResult, err error) {
	finalized, err := w.biller.finalized()
	if err != nil {
		return result, err
	}
	if len(finalized) != len(w.tenants) {
		return result, fmt.Errorf("the sandbox has finalized %d lines instead of %d", len(finalized), len(w.tenants))
	}
	said, err := w.statements(ctx)
	if err != nil {
		return result, err
	}
	var wrong []error
	for _, a := range w.recovery.accounts {
		customer := a.customer(time.Time{})
		var calls int
		if err := w.db.QueryRow(ctx, callsSQL, a.key, customer).Scan(&calls); err != nil {
			return result, err
		}
		for _, late := range said.late {
			if late.Customer == customer {
				calls++
			}
		}
		charged := finalized[slices.IndexFunc(finalized, func(b *billed) bool { return b.customer == customer })].quantity
		l := w.recovery.line(a)
		result.count(a, l, charged, calls)
		found := fmt.Sprintf("%s: the model has %v to %v, and %v in doubt; the invoice has %v; %d calls for a person",
			customer, l.least, l.most, l.inDoubt, charged, calls)
		if problem := l.verdict(charged, calls); problem != "" {
			wrong = append(wrong, fmt.Errorf("%s: %s", problem, found))
		}
		w.note("%s", found)
		w.explainAccount(ctx, a)
	}
	result.Packed, err = stage.CountPacked(ctx, w.db)
	return result, errors.Join(append(wrong, err)...)
}

func (r *RecoveryResult) count(a *account, l recoveryLine, billed quantity, calls int) {
	r.Lines++
	if l.strict {
		r.Strict++
	}
	var hundredths quantity
	for _, u := range a.used {
		hundredths += u.value
	}
	if hundredths != l.most {
		r.Moved++
	}
	r.Overcharged += int(max(billed-l.most, 0))
	r.Undercharged += int(max(l.least-billed, 0))
	r.Calls += calls
}

// explainAccount writes an account's ledger into the journal, and what weir has made of it.
func (w *recoveryWorld) explainAccount(ctx context.Context, a *account) {
	for _, r := range a.ledger[w.meters[0]] {
		fmt.Fprintf(&w.journal, "row at %s: %v%s %s, recorded %s\n", stamp(r.at), r.value, r.digits, r.region, stamp(r.recorded))
	}
	w.explainItems(ctx, a.key, sum)
}
