package invoice

import (
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Differs is the kind of a line whose difference has no other. Its family has all lines that wait for a person.
var Differs = lineFaults[otherDifference].kind

// lineFault describes lines by their cause. fix is a format, whose argument is the flags that select the lines.
type lineFault struct {
	kind      *problem.Kind
	what, fix string
}

var ofLines = problem.Topic{Check: "bills", Command: "weir invoices late", Button: "See the lines", Path: "/queue"}

var carry = &problem.Answer{Verb: "carry forward", Command: "invoices carry"}

func wrongLine(code, title string) *problem.Kind {
	return ofLines.Declare(problem.Kind{Code: code, Severity: problem.Ticket, Money: true, Title: title,
		Answers: []*problem.Answer{carry, payers.Waive, payers.SettledByHand}})
}

const otherDifference = "differs"

var lineFaults = map[verdict.Code]lineFault{
	otherDifference: {
		kind: wrongLine("invoice.differs", "An invoice line differs from the usage"),
		what: "isn't billed",
		fix: "`weir invoices late` shows the causes. If a later invoice can take it, run `weir invoices carry %[1]s`. " +
			"Otherwise correct the bill by hand or waive the amount, and run `weir invoices write-off %[1]s`.",
	},
	"billed_twice": {
		kind: wrongLine("invoice.billed_twice", "Two invoice lines bill the same usage"),
		what: "is billed by two lines",
		fix: "If you have answered that both prices are meant, refund nothing: `weir invoices` then clears this. Otherwise " +
			"cancel one of the overlapping subscriptions or items, refund the amount, and run `weir invoices write-off %[1]s`.",
	},
	"meter_replaced": {
		kind: wrongLine("invoice.meter_replaced", "A line's price is on a deactivated meter"),
		what: "isn't billed, since the line's price is on a meter that was deactivated",
		fix: "First give the subscription a price on the new meter, unless it has one. Then run `weir invoices carry %[1]s`. " +
			"If that refuses, bill the amount by hand, and run `weir invoices write-off %[1]s`.",
	},
	"no_price": {
		kind: wrongLine("invoice.no_price", "Owed usage has no price"),
		what: "isn't billed, since the subscription has no price for it",
		fix:  "Add the price, or take the meter off the tenant's `meters`. " + billByHand,
	},
	"no_subscription": {
		kind: wrongLine("invoice.no_subscription", "Owed usage has no subscription"),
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
		kind: wrongLine("invoice.unprorated", "A change without proration has left usage unbilled"),
		what: "isn't billed, since a price was changed or removed without proration",
		fix: "To have Stripe bill such usage, pass `proration_behavior=create_prorations`, in flexible billing mode. " +
			"Set `usage.unbilled.unprorated`" + orByCustomer,
	},
	"uninvoiced": {
		kind: wrongLine("invoice.uninvoiced", "A cancellation has left usage unbilled"),
		what: "isn't billed, since a subscription was cancelled without a last invoice",
		fix:  "To have Stripe bill such usage, cancel with `invoice_now=true`. Set `usage.unbilled.uninvoiced`" + orByCustomer,
	},
	"dropped": {
		kind: wrongLine("invoice.dropped", "A new price has dropped usage"),
		what: "isn't billed, since a new price in classic billing mode has dropped it",
		fix: "To have Stripe bill such usage, change prices in flexible billing mode, or at the end of a period. " +
			carryOrWaive + "`usage.unbilled.dropped`" + toWaive + upToAmount,
	},
	lateUsage: {
		kind: wrongLine("invoice.late", "Usage came too late for its invoice"),
		what: "came too late for its invoice",
		fix:  carryOrWaive + "`usage.unbilled.late`" + toWaive + upToAmount,
	},
	onVoid: {
		kind: wrongLine("invoice.void", "Usage is on a void invoice"),
		what: "isn't billed, since its invoice is void, as after an upgrade whose payment was declined",
		fix:  carryOrWaive + "`usage.unbilled.void`" + toWaive + upToAmount,
	},
	onDraft: {
		kind: wrongLine("invoice.draft", "Usage is on an invoice that remains a draft"),
		what: "is on an invoice that remains a draft",
		fix: "Finalize each draft and run `weir invoices`, or waive a customer's usage as in `weir invoices write-off %[1]s`. " +
			"If you never collect such drafts, set `usage.unbilled.draft`" + toWaive,
	},
	unknownCause: {
		kind: wrongLine("invoice.no_line", "Usage is on no invoice"),
		what: "is on no invoice",
		fix: "`weir invoices late` lists the amounts. Bill each by hand if it is owed, and write it off, " +
			"as in `weir invoices write-off %[1]s`.",
	},
	refund: {
		kind: wrongLine("invoice.refund", "A customer is owed a refund"),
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
