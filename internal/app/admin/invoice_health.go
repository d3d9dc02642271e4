package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/count/periods"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/store"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/verdict"
)

// InvoiceLanes is what is known of the finalized invoices of each lane.
type InvoiceLanes []store.Summary

// invoiceLanes returns what this database knows. Only the first has the lines: the others are told how each round has ended.
func (db *Database) invoiceLanes(ctx context.Context) (InvoiceLanes, error) {
	lanes, err := store.Summarize(ctx, db)
	if !db.Settings.First() {
		for i, l := range lanes {
			lanes[i] = store.Summary{Lane: l.Lane, ComparedAt: l.ComparedAt, Problem: l.Problem}
		}
	}
	return lanes, err
}

// Total returns the counts of all lanes together.
func (lanes InvoiceLanes) Total() (t store.Summary) {
	for _, l := range lanes {
		t.Equal, t.Unsettled, t.Settled, t.NotCompared = t.Equal+l.Equal, t.Unsettled+l.Unsettled, t.Settled+l.Settled, t.NotCompared+l.NotCompared
		t.Settling += l.Settling
		t.Unpriced += l.Unpriced
	}
	return t
}

// differ says how many lines differ, or is "".
func (lanes InvoiceLanes) differ() string {
	if n := lanes.Total().Differing(); n > 0 {
		return linesDiffer(n)
	}
	return ""
}

func linesDiffer(n int) string {
	return agreeing(int64(n), "invoice line differs from weir's number.", "invoice lines differ from weir's numbers.")
}

// lineFault describes lines by their cause. fix is a format, whose argument is the flags that select the lines.
type lineFault struct{ what, fix string }

const otherDifference = "differs"

var lineFaults = map[verdict.Code]lineFault{
	otherDifference: {
		what: "isn't billed",
		fix: "`weir invoices late` shows the causes. If a later invoice can take it, run `weir invoices carry %[1]s`. " +
			"Otherwise correct the bill by hand or waive the amount, and run `weir invoices write-off %[1]s`.",
	},
	"billed_twice": {
		what: "is billed by two lines",
		fix: "If you have answered that both prices are meant, refund nothing: `weir invoices` then clears this. Otherwise " +
			"cancel one of the overlapping subscriptions or items, refund the amount, and run `weir invoices write-off %[1]s`.",
	},
	"meter_replaced": {
		what: "isn't billed, since the line's price is on a meter that was deactivated",
		fix: "First give the subscription a price on the new meter, unless it has one. Then run `weir invoices carry %[1]s`. " +
			"If that refuses, bill the amount by hand, and run `weir invoices write-off %[1]s`.",
	},
	"no_price": {
		what: "isn't billed, since the subscription has no price for it",
		fix:  "Add the price, or take the meter off the tenant's `meters`. " + billByHand,
	},
	"no_subscription": {
		what: "isn't billed, since there is no subscription",
		fix:  "Subscribe the customer, or set the tenant's `paying` to false. " + billByHand,
	},
}

// SettledByHand ends the advice about a difference. weir can't see what a person has settled, and lists it until it is written off.
const SettledByHand = "If somebody has billed or refunded an amount by hand already, only write it off, with --billed-by-hand."

const billByHand = "Bill the amount by hand if it is owed, and run `weir invoices write-off %[1]s`."

// sharedFaults have one problem for all customers of a meter, since one step settles them.
var sharedFaults = map[verdict.Code]lineFault{
	"unprorated": {
		what: "isn't billed, since a price was changed or removed without proration",
		fix: "To have Stripe bill such usage, pass `proration_behavior=create_prorations`, in flexible billing mode. " +
			"Set `usage.unbilled.unprorated`" + orByCustomer,
	},
	"uninvoiced": {
		what: "isn't billed, since a subscription was cancelled without a last invoice",
		fix:  "To have Stripe bill such usage, cancel with `invoice_now=true`. Set `usage.unbilled.uninvoiced`" + orByCustomer,
	},
	"dropped": {
		what: "isn't billed, since a new price in classic billing mode has dropped it",
		fix: "To have Stripe bill such usage, change prices in flexible billing mode, or at the end of a period. " +
			carryOrWaive + "`usage.unbilled.dropped`" + toWaive + upToAmount,
	},
	lateUsage: {
		what: "came too late for its invoice",
		fix:  carryOrWaive + "`usage.unbilled.late`" + toWaive + upToAmount,
	},
	onVoid: {
		what: "isn't billed, since its invoice is void, as after an upgrade whose payment was declined",
		fix:  carryOrWaive + "`usage.unbilled.void`" + toWaive + upToAmount,
	},
	onDraft: {
		what: "is on an invoice that remains a draft",
		fix: "Finalize each draft and run `weir invoices`, or waive a customer's usage as in `weir invoices write-off %[1]s`. " +
			"If you never collect such drafts, set `usage.unbilled.draft`" + toWaive,
	},
	unknownCause: {
		what: "is on no invoice",
		fix: "`weir invoices late` lists the amounts. Bill each by hand if it is owed, and write it off, " +
			"as in `weir invoices write-off %[1]s`.",
	},
	refund: {
		what: "is billed too much, and weir can't give it back on another line",
		fix:  "`weir invoices late` lists the amounts. Refund each, and run `weir invoices write-off --billed-by-hand %[1]s`.",
	},
}

const (
	refund       = "refund"
	lateUsage    = "late"
	onVoid       = "void"
	onDraft      = "draft"
	unknownCause = "no_line"

	carryOrWaive = "`weir invoices late` lists the amounts. If a customer owes one, `weir invoices carry %[1]s` shows whether " +
		"it can be carried, and what it would cost now. Otherwise run `weir invoices write-off --waived %[1]s`. " +
		"If you give up all such usage, set "
	toWaive      = " to waive: relays then write off any amount, for each meter that has a limit for write-offs."
	orByCustomer = " to waive or carry, or settle each customer that `weir invoices late` lists, " +
		"as in `weir invoices write-off --waived %[1]s`." + upToAmount
	upToAmount = " To be asked only about more than 500 cents, set it to `waive up to 500`."
)

// wrongBill is the unsettled lines of one meter that have the same fault, and unless that is shared, one customer.
type wrongBill struct {
	problem.Subject
	fault     verdict.Code
	customers []string
	lines     int
	lacks     decimal.Decimal
	note      string       // why the policy hasn't carried the latest
	refunds   []store.Cost // of the lines whose price is known
	// aboveLimit means that a higher write_off_up_to would settle one of the lines.
	aboveLimit bool
}

func (b wrongBill) problem() problem.Case {
	fault := cmp.Or(lineFaults[b.fault], sharedFaults[b.fault])
	first := b.customers[0]
	whom := "customer `" + first + "`"
	if n := len(b.customers); n > 1 {
		whom = fmt.Sprintf("%d customers, such as `%s`", n, strings.Join(b.customers[:min(n, billsNamed)], "`, `"))
	} else {
		b.Customer = first
	}
	if b.fault == otherDifference && b.lacks.IsNegative() {
		fault.what = "is billed too much"
	}
	if b.fault == otherDifference && b.note != "" && b.lacks.IsPositive() {
		fault.fix = "To waive the amount, run `weir invoices write-off %[1]s`. " +
			"If the customer owes it, `weir invoices carry %[1]s` shows whether it can be carried, and what it would " +
			"cost now; or bill it by hand first."
	}
	fix := fmt.Sprintf(fault.fix, "--customer "+sanitize.Argument(first)+" --meter "+sanitize.Argument(b.Meter))
	fix += " " + SettledByHand
	p := problem.New("invoice."+string(b.fault), problem.Bad, fix, "For %s, %s of `%s` %s.",
		whom, b.lacks.Abs(), b.Meter, fault.what)
	if b.fault != "no_subscription" && b.fault != "no_price" { // such usage has no line
		p.Text = linesDiffer(b.lines) + " " + p.Text
	}
	if b.note != "" && slices.Contains([]verdict.Code{otherDifference, "meter_replaced", "dropped", lateUsage, unknownCause}, b.fault) {
		p.Text += " It wasn't carried forward: " + sanitize.Detail(b.note) + "."
	}
	if len(b.refunds) > 0 {
		p.Text += " " + b.refundText()
	}
	p.Subject = b.Subject
	p.Amount = b.lacks.Abs().String()
	p.Unbilled = true
	if b.aboveLimit {
		p.Fix += " If such amounts aren't worth your time, raise the meter's `write_off_up_to`: relays then write them " +
			"off, for every customer."
	}
	return p
}

// refundText says what the refunds come to in each currency.
func (b wrongBill) refundText() string {
	totals := map[string]decimal.Decimal{}
	for _, cost := range b.refunds {
		totals[cost.Currency] = totals[cost.Currency].Add(cost.Amount)
	}
	var texts []string
	for _, currency := range slices.Sorted(maps.Keys(totals)) {
		texts = append(texts, store.Cost{Amount: totals[currency], Currency: currency}.String())
	}
	text := "That is worth " + strings.Join(texts, " and ")
	if unpriced := b.lines - len(b.refunds); unpriced > 0 {
		text += ", without " + units.Plural(unpriced, "line") + " whose price is unknown"
	}
	return text + "."
}

const (
	linesRead  = 1000
	billsNamed = 10
)

// invoiceProblems returns a problem for each of the latest wrong bills, and one for all others. It also returns the
// lines that it has read, and corrects the counts in lanes: see awaitAnswers.
func (db *Database) invoiceProblems(ctx context.Context, lanes InvoiceLanes) (all []problem.Case, _ []store.Stored) {
	total := lanes.Total()
	if total.Unsettled == 0 {
		return nil, nil
	}
	lines, err := store.List(ctx, db, store.Filter{Unsettled: true, NoQuestions: true, Limit: linesRead + total.Settling})
	if err == nil {
		err = db.awaitAnswers(ctx, lanes, lines)
	}
	if err != nil {
		all = append(all, problem.Unchecked("Invoice lines", err))
	}
	rest := lanes.Total().Unsettled
	bills := wrongBills(lines)
	for _, b := range bills[:min(len(bills), billsNamed)] {
		all = append(all, b.problem())
		rest -= b.lines
	}
	if rest > 0 {
		all = append(all, problem.Case{
			Code: "invoice.differs", Level: problem.Bad, Unbilled: true, Text: linesDiffer(rest),
			Fix: "`weir invoices late` shows the customers, amounts and causes, and how to settle them.",
		})
	}
	return all, lines
}

// awaitAnswers marks the lines that two prices bill as Settling, while weir asks whether both are meant, or is about to.
// Relays do so too, but only in their next round, and nobody may be told to refund meanwhile.
func (db *Database) awaitAnswers(ctx context.Context, lanes InvoiceLanes, lines []store.Stored) error {
	twice := func(l store.Stored) bool { return !l.Settling && l.HasCause(verdict.BilledTwice) }
	if !slices.ContainsFunc(lines, twice) {
		return nil
	}
	states, err := periods.States(ctx, db)
	for i, l := range lines {
		asks := func(s periods.State) bool {
			return s.Lane == l.Lane && (s.Asks(l.Customer, l.Meter) || s.MayYetAsk(l.End))
		}
		lane := slices.IndexFunc(lanes, func(s store.Summary) bool { return s.Lane == l.Lane })
		if lane >= 0 && twice(l) && slices.ContainsFunc(states, asks) {
			lines[i].Settling = true
			lanes[lane].Unsettled--
			lanes[lane].Settling++
		}
	}
	return err
}

func wrongBills(lines []store.Stored) (bills []wrongBill) {
	for _, l := range lines {
		if l.Settling {
			continue
		}
		of := wrongBill{Subject: problem.Subject{Lane: l.Lane, Customer: l.Customer, Meter: l.Meter}, fault: otherDifference}
		for _, c := range l.Causes {
			if _, named := lineFaults[c.Code]; named || c.Code == onVoid || c.Code == onDraft {
				of.fault = c.Code
			}
		}
		if strings.HasPrefix(l.PolicyNote, settle.RefundDue) {
			of.fault = refund
		} else if l.Open().IsPositive() {
			of.fault = cmp.Or(faultOfCause(&l), of.fault)
		}
		if _, shared := sharedFaults[of.fault]; shared {
			of.Customer = ""
		}
		i := slices.IndexFunc(bills, func(b wrongBill) bool { return b.Subject == of.Subject && b.fault == of.fault })
		if i < 0 {
			i = len(bills)
			bills = append(bills, of)
		}
		if !slices.Contains(bills[i].customers, l.Customer) {
			bills[i].customers = append(bills[i].customers, l.Customer)
		}
		if l.Refund.Currency != "" {
			bills[i].refunds = append(bills[i].refunds, l.Refund)
		}
		bills[i].lines++
		bills[i].note = cmp.Or(bills[i].note, l.PolicyNote)
		bills[i].aboveLimit = bills[i].aboveLimit || strings.HasSuffix(l.PolicyNote, settle.AboveLimit)
		open := l.Open()
		if of.fault == verdict.BilledTwice && open.Equal(l.Lacks) { // the line may also lack usage, which the other price bills
			open = l.Twice().Neg()
		}
		bills[i].lacks = bills[i].lacks.Add(open)
	}
	return bills
}

// faultOfCause returns the shared fault of usage that waits for the seller's choice for its cause, or else "".
func faultOfCause(l *store.Stored) verdict.Code {
	cause := cmp.Or(settle.Cause(l.Origin), settle.Late)
	if cause == settle.Unprorated || cause == settle.Uninvoiced || strings.HasSuffix(l.PolicyNote, settle.MoreThanARemainder) {
		return cmp.Or(verdict.Code(cause.Rule().Choice), unknownCause)
	}
	return ""
}

// invoicesFor is how long a comparison of invoices counts as recent.
const invoicesFor = 26 * time.Hour

// of returns the summary of a lane, which is empty if nothing is known of it.
func (lanes InvoiceLanes) of(lane string) store.Summary {
	if i := slices.IndexFunc(lanes, func(s store.Summary) bool { return s.Lane == lane }); i >= 0 {
		return lanes[i]
	}
	return store.Summary{}
}

// gap says why the invoices of a lane aren't verified, or is "".
func (lanes InvoiceLanes) gap(lane string, now time.Time) string {
	switch s := lanes.of(lane); {
	case s.Problem != "":
		return fmt.Sprintf("The invoices of lane `%s`, until a relay tries again (%s).", lane, s.Problem)
	case s.ComparedAt == nil || now.Sub(*s.ComparedAt) > invoicesFor:
		return fmt.Sprintf("The invoices of lane `%s`: no relay has compared them in the last 26 hours.", lane)
	case s.NotCompared > 0:
		return fmt.Sprintf("The invoices of lane `%s`: %s couldn't be compared. `weir invoices` says why.", lane, units.Plural(s.NotCompared, "line"))
	}
	return ""
}
