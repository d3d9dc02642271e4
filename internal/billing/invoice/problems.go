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
		fix: "`weir invoices late` shows the causes. To move the amount to the next invoice, run `weir invoices carry %[1]s`. " +
			"If weir refuses that, correct the bill by hand or waive the amount, " +
			"and record your decision with `weir invoices write-off %[1]s`.",
	},
	"billed_twice": {
		kind: wrongLine("invoice.billed_twice", "Two invoice lines bill the same usage"),
		what: "is billed twice, on two invoice lines",
		fix: "If you have told weir that both prices are meant to bill this usage, refund nothing, and run `weir invoices`, " +
			"which clears this problem. Otherwise cancel one of the overlapping subscriptions or subscription items, " +
			"refund the amount, and record that with `weir invoices write-off %[1]s`.",
	},
	"meter_replaced": {
		kind: wrongLine("invoice.meter_replaced", "A line's price is on a deactivated meter"),
		what: "isn't billed, since the line's price is on a meter that was deactivated",
		fix: "First give the subscription a price on the new meter, unless it has one. Then run `weir invoices carry %[1]s` " +
			"to bill the amount on the next invoice. If weir refuses that, bill the amount by hand, " +
			"and run `weir invoices write-off %[1]s`.",
	},
	"no_price": {
		kind: wrongLine("invoice.no_price", "Owed usage has no price"),
		what: "isn't billed, since the subscription has no price for it",
		fix: "Add a price for this meter to the subscription. If the meter is meant to be free, " +
			"remove it from the tenant's column `meters` instead. " + billByHand,
	},
	"no_subscription": {
		kind: wrongLine("invoice.no_subscription", "Owed usage has no subscription"),
		what: "isn't billed, since there is no subscription",
		fix: "Create a subscription for the customer. If the tenant is meant to be free, set its column `paying` to " +
			"false instead. " + billByHand,
	},
}

// SettledByHand ends the advice about a difference. weir can't see what a person has settled, and lists it until it is written off.
const SettledByHand = "If somebody has already billed or refunded an amount by hand, " +
	"don't bill, carry or refund it again: only write it off, with --billed-by-hand."

const billByHand = "If the customer owes the unbilled amount, bill it by hand. " +
	"In either case, record your decision with `weir invoices write-off %[1]s`."

// sharedFaults have one problem for all customers of a meter, since one step settles them.
var sharedFaults = map[verdict.Code]lineFault{
	"unprorated": {
		kind: wrongLine("invoice.unprorated", "A change without proration has left usage unbilled"),
		what: "isn't billed, since a price was changed or removed without proration",
		fix: byCustomer + "`usage.unbilled.unprorated`" + toWaiveOrCarry +
			" To have Stripe bill the usage at future changes, pass `proration_behavior=create_prorations`, in flexible billing mode.",
	},
	"uninvoiced": {
		kind: wrongLine("invoice.uninvoiced", "A cancellation has left usage unbilled"),
		what: "isn't billed, since a subscription was cancelled without a last invoice",
		fix: byCustomer + "`usage.unbilled.uninvoiced`" + toWaiveOrCarry +
			" To have Stripe bill the usage at future cancellations, pass `invoice_now=true`.",
	},
	"dropped": {
		kind: wrongLine("invoice.dropped", "A price change has left usage unbilled"),
		what: "isn't billed, since Stripe drops the usage so far when a price changes in classic billing mode",
		fix: carryOrWaive + "`usage.unbilled.dropped`" + toWaive + upToAmount +
			" To have Stripe bill the usage at future changes, change prices in flexible billing mode, or at the end of a period.",
	},
	lateUsage: {
		kind: wrongLine("invoice.late", "Usage came too late for its invoice"),
		what: "came too late for its invoice, and isn't billed",
		fix:  carryOrWaive + "`usage.unbilled.late`" + toWaive + upToAmount,
	},
	onVoid: {
		kind: wrongLine("invoice.void", "Usage is on a void invoice"),
		what: "isn't billed, since its invoice is void, for example because the payment for a plan upgrade was declined",
		fix:  carryOrWaive + "`usage.unbilled.void`" + toWaive + upToAmount,
	},
	onDraft: {
		kind: wrongLine("invoice.draft", "Usage is on an invoice that remains a draft"),
		what: "isn't billed yet, since its invoice remains a draft",
		fix: "Finalize each draft, and then run `weir invoices` to compare it. To give up a customer's usage instead, " +
			"run `weir invoices write-off %[1]s`. " +
			"If you never collect such drafts, set `usage.unbilled.draft`" + toWaive,
	},
	unknownCause: {
		kind: wrongLine("invoice.no_line", "Usage is on no invoice"),
		what: "is on no invoice",
		fix: "`weir invoices late` lists the amounts. Bill each amount by hand if the customer owes it. " +
			"Then record your decision, as in `weir invoices write-off %[1]s`.",
	},
	refund: {
		kind: wrongLine("invoice.refund", "A customer is owed a refund"),
		what: "was overbilled, and weir can't credit that on another invoice",
		fix: "`weir invoices late` lists the amounts. Refund each amount yourself, " +
			"and record that with `weir invoices write-off --billed-by-hand %[1]s`.",
	},
}

const (
	refund       = "refund"
	lateUsage    = "late"
	onVoid       = "void"
	onDraft      = "draft"
	unknownCause = "no_line"

	carryOrWaive = "`weir invoices late` lists the amounts. To bill an amount on the next invoice, " +
		"run `weir invoices carry %[1]s`, which first shows whether that is possible, and what it would cost now. " +
		"To give it up, run `weir invoices write-off --waived %[1]s`. To always give up usage with this cause, set "
	toWaive    = " to `waive`. Relays then write off any amount, on each meter that has a limit for write-offs."
	byCustomer = "Decide for each customer that `weir invoices late` lists. " +
		"For example, `weir invoices write-off --waived %[1]s` gives the usage up. To let relays decide, set "
	toWaiveOrCarry = " to `waive` (give the usage up) or `carry` (bill it on the next invoice)." + upToAmount
	upToAmount     = " With `waive up to 500`, relays ask you only about usage that is worth more than 500 cents."
)
