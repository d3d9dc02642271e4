package invoice

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// wrongBill is the unsettled lines of one meter that have the same fault, and unless that is shared, one customer.
type wrongBill struct {
	problem.Subject
	fault     verdict.Code
	customers []string
	lines     []store.Stored
	lacks     decimal.Decimal
	queued    decimal.Decimal // of lacks, what has a problem of its own
	note      string          // why the policy hasn't carried the latest
	refunds   []store.Cost    // of the lines whose price is known
	// aboveLimit means that a higher write_off_up_to would settle one of the lines.
	aboveLimit bool
}

func (b wrongBill) described() lineFault { return cmp.Or(lineFaults[b.fault], sharedFaults[b.fault]) }

func (b wrongBill) problem() problem.Case {
	fault := b.described()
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
		fault.fix = "If the customer owes the amount, run `weir invoices carry %[1]s`, which first shows whether the next " +
			"invoice can bill it, and what it would cost now. If weir refuses that, bill it by hand. " +
			"To record that, or to waive the amount instead, run `weir invoices write-off %[1]s`."
	}
	fix := fmt.Sprintf(fault.fix, "--customer "+sanitize.Argument(first)+" --meter "+sanitize.Argument(b.Meter))
	fix += " " + SettledByHand
	own := b.lacks.Sub(b.queued).Abs()
	p := fault.kind.New(fix, "For %s, %s of `%s` %s.", whom, units.Thousands(own.String()), b.Meter, fault.what)
	switch {
	case b.queued.IsZero():
	case own.IsZero():
		p.Text = fmt.Sprintf("For %s, the whole difference is usage of `%s` that waits in the dead-letter queue, "+
			"where its amount is shown.", whom, b.Meter)
		p.Fix = "Resolve that usage first: `weir queue` says how. " + p.Fix
	default:
		p.Text += " Further usage waits in the dead-letter queue, where its amount is shown."
	}
	if b.fault != "no_subscription" && b.fault != "no_price" { // such usage has no line
		p.Text = linesDiffer(len(b.lines)) + " " + p.Text
	}
	if b.note != "" && slices.Contains([]verdict.Code{otherDifference, "meter_replaced", "dropped", lateUsage, unknownCause}, b.fault) {
		p.Text += " Relays haven't carried it to the next invoice: " + sanitize.Answer(b.note) + "."
		if strings.HasSuffix(b.note, settle.MoreThanARemainder) {
			p.Text += " A remainder is late usage from the period's last day, or at most a tenth of what the line bills."
		}
	}
	if len(b.refunds) > 0 {
		p.Text += " " + b.refundText()
	}
	p.Subject = b.Subject
	if b.queued.IsZero() || !own.IsZero() {
		p.Amount = own.String()
	}
	if b.aboveLimit {
		p.Fix += " If amounts of this size aren't worth your time, raise the meter's `write_off_up_to`. " +
			"Relays then write them off for every customer."
	}
	b.offer(&p)
	return p
}

// offer adds a decision about each line to a case.
func (b wrongBill) offer(p *problem.Case) {
	for _, l := range b.lines {
		var causes []string
		for _, c := range l.Causes {
			causes = append(causes, CauseText(c))
		}
		if l.PolicyNote != "" {
			causes = append(causes, "not carried: "+l.PolicyNote)
		}
		d := problem.Decision{
			Lane: l.Lane, Customer: l.Customer, Meter: l.Meter,
			Amount: l.Open().String(),
			Text:   sanitize.Line("Period from " + l.Start.UTC().Format("2 Jan") + ": " + strings.Join(causes, "; ")),
			Args:   problem.Args{"lane": l.Lane, "customer": l.Customer, "invoice": l.Invoice, "meter": l.Meter},
		}
		if l.Missed().IsZero() {
			p.Offer(d, payers.Waive, payers.SettledByHand)
		} else {
			p.Offer(d)
		}
	}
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
	if unpriced := len(b.lines) - len(b.refunds); unpriced > 0 {
		text += ", not counting " + units.Plural(unpriced, "line") + " whose price is unknown"
	}
	return text + "."
}

const (
	linesRead  = 1000
	billsNamed = 10
)

// Unsettled is the lines that wait for a person, without those of usage that may be free.
type Unsettled struct {
	lanes Lanes
	lines []store.Stored // the latest
}

// Problems returns a case for each of the latest wrong bills, one for all others, and the questions about usage that
// may be free.
func (lanes Lanes) Problems(ctx context.Context, db machine.DB) ([]problem.Case, Unsettled) {
	asked, rest := lanes.questions(ctx, db)
	u := Unsettled{lanes: rest}
	all := u.read(ctx, db)
	return append(all, asked...), u
}

// questions returns the problems of the sent usage that may be free, and the lanes without its lines.
func (lanes Lanes) questions(ctx context.Context, db machine.DB) (all []problem.Case, rest Lanes) {
	if lanes.Total().Unsettled == 0 {
		return nil, lanes
	}
	questions, err := store.Questions(ctx, db, ledger.NamedCustomers)
	if err != nil {
		return []problem.Case{problem.Unchecked("Usage without a subscription or a price", err)}, lanes
	}
	rest = slices.Clone(lanes)
	for _, q := range questions {
		all = append(all, payers.Question(problem.Subject{Lane: q.Lane, Meter: q.Meter, Customer: q.Customer}, q.Amount, q.Answer))
		if i := slices.IndexFunc(rest, func(l store.Summary) bool { return l.Lane == q.Lane }); i >= 0 {
			rest[i].Unsettled = max(0, rest[i].Unsettled-q.Lines) // a round may have stored lines since they were counted
		}
	}
	return all, rest
}

// read reads the latest lines, and returns their cases.
func (u *Unsettled) read(ctx context.Context, db machine.DB) (all []problem.Case) {
	total := u.lanes.Total()
	if total.Unsettled == 0 {
		return nil
	}
	var err error
	u.lines, err = store.List(ctx, db, store.Filter{Unsettled: true, NoQuestions: true, Limit: linesRead + total.Settling})
	if err == nil {
		err = awaitAnswers(ctx, db, u.lanes, u.lines)
	}
	if err != nil {
		all = append(all, problem.Unchecked("Invoice lines", err))
	}
	rest := u.lanes.Total().Unsettled
	bills := wrongBills(u.lines)
	for _, b := range bills[:min(len(bills), billsNamed)] {
		all = append(all, b.problem())
		rest -= len(b.lines)
	}
	if rest > 0 {
		const fix = "`weir invoices late` shows the customers, amounts and causes, and how to settle them."
		others := Differs.New(fix, "%s", linesDiffer(rest))
		for _, b := range bills[min(len(bills), billsNamed):] {
			b.offer(&others)
		}
		all = append(all, others)
	}
	return all
}

// awaitAnswers marks the lines that two prices bill as Settling, while weir asks whether both are meant, or is about to.
// Relays do so too, but only in their next round, and nobody may be told to refund meanwhile.
func awaitAnswers(ctx context.Context, db machine.DB, lanes Lanes, lines []store.Stored) error {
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
		of := wrongBill{Lane: l.Lane, Customer: l.Customer, Meter: l.Meter, fault: otherDifference}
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
		bills[i].lines = append(bills[i].lines, l)
		bills[i].note = cmp.Or(bills[i].note, l.PolicyNote)
		bills[i].aboveLimit = bills[i].aboveLimit || strings.HasSuffix(l.PolicyNote, settle.AboveLimit)
		open := l.Open()
		if of.fault == verdict.BilledTwice && open.Equal(l.Lacks) { // the line may also lack usage, which the other price bills
			open = l.Twice().Neg()
		}
		bills[i].lacks = bills[i].lacks.Add(open)
		bills[i].queued = bills[i].queued.Add(inQueue(&l, open))
	}
	return bills
}

// inQueue returns how much of a line's open amount is usage that is held, or whose items wait for a person.
func inQueue(l *store.Stored, open decimal.Decimal) (queued decimal.Decimal) {
	for _, c := range l.Causes {
		if slices.Contains([]verdict.Code{verdict.Quarantined, verdict.Rejected, verdict.Uncertain, verdict.Held}, c.Code) {
			queued = queued.Add(settle.Common(open.Sub(queued), c.Quantity.Neg()))
		}
	}
	return queued
}

// faultOfCause returns the shared fault of usage that waits for the seller's choice for its cause, or else "".
func faultOfCause(l *store.Stored) verdict.Code {
	cause := cmp.Or(settle.Cause(l.Origin), settle.Late)
	if cause == settle.Unprorated || cause == settle.Uninvoiced || strings.HasSuffix(l.PolicyNote, settle.MoreThanARemainder) {
		return cmp.Or(verdict.Code(cause.Rule().Choice), unknownCause)
	}
	return ""
}

// CauseText returns a cause in words, such as "7 still unsent (1 item: 42)". Its sign is that of the usage.
func CauseText(c verdict.Cause) string {
	text := c.Quantity.Neg().String() + " " + c.Why
	if c.Possible {
		text = "up to " + text
	}
	if c.Items == 0 {
		return text
	}
	var names []string
	for i, id := range c.Examples {
		names = append(names, strings.TrimPrefix(fmt.Sprint(c.DatabaseOf(i), "/", id), "/"))
	}
	ids := strings.Join(names, " ")
	if c.Items > len(c.Examples) {
		ids += " …"
	}
	return fmt.Sprintf("%s (%s: %s)", text, units.Plural(c.Items, "item"), ids)
}
