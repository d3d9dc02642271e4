package bills

import (
	"slices"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// lineAdvice returns what to do about the lines' causes, each once.
func lineAdvice(lines []LateLine) (all []string) {
	for _, line := range lines {
		for _, cause := range line.Causes {
			all = appendNew(all, causeAdvice(cause.Code))
		}
	}
	return all
}

// causeAdvice returns "" for a cause that needs no more than a carry or a write-off.
func causeAdvice(code verdict.Code) string {
	switch code {
	case verdict.Unsent, verdict.Quarantined, verdict.Rejected, verdict.Uncertain, verdict.Held:
		return "Some usage hasn't been accepted: fix what weir status names. Once it is sent, it can be carried forward."
	case "billed_twice":
		return "Two prices bill the same usage. If weir status asks whether both are meant, answer that first. If they aren't, " +
			"correct the subscription and the bill, and write the difference off."
	case "no_price", "no_subscription":
		return "No price bills some usage: correct the subscription and the bill, and write the difference off. If it is a " +
			"free tier's, weir status shows the setting that says so."
	case "meter_replaced":
		return "A price is on a deactivated meter: give the subscription a price on the new meter. Only then can the " +
			"usage be carried forward."
	case "draft":
		return "An invoice is still a draft: finalize it, which bills its usage."
	case "credit":
		return "A credit has reached no invoice: refund it, and write it off with --billed-by-hand."
	case "unmatched":
		return "A correction has reached no invoice: if its original was billed, refund it, and write it off with --billed-by-hand."
	case verdict.Abandoned:
		return "An abandoned item may have been billed: check whether its replacement was billed too."
	case verdict.Regenerated:
		return "A regenerated invoice bills usage that was carried forward: weir invoices carry takes that carry back."
	case verdict.OldReporter:
		return "Another job has reported a different quantity: find the hours with weir usage compare, and correct the invoice."
	case verdict.MoreAtProvider:
		return "An invoice has more than weir sent: find the other sender, repeat or edit. Meanwhile relays carry only " +
			"credits for that customer's meter. If your own code has sent missed usage again, write off both that usage " +
			"and the surplus with --billed-by-hand."
	case verdict.LessAtProvider:
		return "An invoice lacks usage that was accepted in time: look for a price change or an edit, " +
			"and for dropped events with weir reconcile."
	}
	return ""
}

// driftAdvice returns what to do about the hours that differ, each once.
func driftAdvice(hours []reconcile.Comparison) (all []string) {
	for _, hour := range hours {
		if hour.Status == reconcile.Unclear && hour.Lacks() {
			all = appendNew(all, refusalAdvice)
		}
		if hour.Status != reconcile.Differs {
			continue
		}
		surplus := hour.Side() == "provider"
		for _, item := range hour.Candidates {
			all = appendNew(all, candidateAdvice(item, surplus))
		}
		if len(hour.Candidates) > 0 || hour.Why != "" {
			continue
		}
		if surplus {
			all = appendNew(all, "Where no item explains a surplus, find who else reports to the meter. "+
				"If that usage should be billed, select the hour and add --acknowledge.")
		} else {
			all = appendNew(all, shortfallAdvice)
		}
	}
	return all
}

const refusalAdvice = "Where the provider gives no sum, check that the key is of the account that got the items. " +
	"If Stripe has never had the customer, relays or --apply put all its items into weir queue, provided that the key may " +
	"read customers. Otherwise use --missing only for items that the provider has dropped: weir list --customer has their ids."

const shortfallAdvice = "Where weir has more, wait a day if the invoice can, since the provider may count late. Then bill " +
	"raw usage with --bill-shortfalls. Use --missing only for items that the provider says it has dropped: any other is " +
	"billed twice if you enqueue it again."

// candidateAdvice says what to do about an item that could explain a drift. surplus says that the provider has more.
func candidateAdvice(item reconcile.Candidate, surplus bool) string {
	switch {
	case item.State == machine.Uncertain:
		return "An uncertain item may have arrived: run weir recover, which decides only what the sums prove."
	case item.State == machine.Rejected:
		return "A rejected item may have been counted: look in the provider's request log before you replace or abandon it."
	case surplus && item.Value.IsNegative():
		return "A negative item may have been dropped. Wait a day if the invoice can, since the provider may count late. " +
			"Only if it says that it has dropped the item, name it with --missing, and then run weir replace."
	case surplus:
		return "An accepted item may have been counted twice. Correct that at the provider, but only if its request log " +
			"proves it, and only once: run weir reconcile again before you repeat that."
	}
	return shortfallAdvice
}

func appendNew(all []string, advice string) []string {
	if advice == "" || slices.Contains(all, advice) {
		return all
	}
	return append(all, advice)
}
