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
		return "Some usage isn't on its invoice, because the provider hasn't accepted it yet. Run weir status, and fix the " +
			"cause that it names. Once the usage is sent, it can be carried forward to a later invoice."
	case "billed_twice":
		return "Two prices bill the same usage. If weir status asks whether you intend both prices, answer that first. " +
			"If one price is a mistake, correct the subscription and the bill, and write the difference off."
	case "no_price", "no_subscription":
		return "Some usage isn't billed, because the customer had no subscription with a price for it. If the customer " +
			"should pay, correct the subscription and the bill, and write the difference off. If the usage belongs to a " +
			"free tier, run weir status, which shows the setting that makes it free."
	case "meter_replaced":
		return "A price is on a deactivated meter: give the subscription a price on the new meter. Only then can the " +
			"usage be carried forward."
	case "draft":
		return "An invoice is still a draft: finalize it, which bills its usage."
	case "credit":
		return "A customer is owed a credit that no invoice has deducted. Refund the amount at the provider, and record that " +
			"with weir invoices write-off --billed-by-hand."
	case "unmatched":
		return "A negative correction is on no invoice. If the usage that it corrects was billed, refund the amount at the " +
			"provider, and record that with weir invoices write-off --billed-by-hand."
	case verdict.Abandoned:
		return "An abandoned item may have been billed. If it was replaced, check whether the replacement was billed too, " +
			"because the customer has then paid twice."
	case verdict.Regenerated:
		return "Some usage is billed twice: it was carried forward to a later invoice, and then its own invoice was " +
			"regenerated with it. Run weir invoices carry, which takes the carried usage back."
	case verdict.OldReporter:
		return "Another job has reported some of the period's usage, and its quantity differs from what weir has counted. " +
			"Find the hours with weir usage compare, and correct the invoice."
	case verdict.MoreAtProvider:
		return "An invoice bills more than weir sent. Look for another sender, a duplicate event, or an edit of the invoice. " +
			"Until this is settled, relays carry forward only credits for that customer and meter, and no late usage. " +
			"If your own code has resent usage that missed an invoice, write off both that usage and the surplus with " +
			"weir invoices write-off --billed-by-hand."
	case verdict.LessAtProvider:
		return "An invoice lacks usage that the provider accepted in time. Check whether the price was changed or the " +
			"invoice was edited, and run weir reconcile to look for events that the provider has dropped."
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
			all = appendNew(all, "Where the provider has more than weir sent and no item explains it, find out who else "+
				"reports usage to the meter. If that usage should be billed, run weir reconcile for only that hour with --acknowledge.")
		} else {
			all = appendNew(all, shortfallAdvice)
		}
	}
	return all
}

const refusalAdvice = "Where the provider returns no sum, the usage may not be billed. Check that the lane's API key belongs " +
	"to the account that got the items. If Stripe has never had the customer, and the API key may read customers, a relay " +
	"or --apply rejects all of the customer's items, and weir queue says what to do. Otherwise use --missing, but only " +
	"for items that the provider has dropped. weir list --customer shows their ids."

const shortfallAdvice = "Where the provider has less than weir sent, it may still count the rest. So wait a day, unless " +
	"the invoice is due sooner. Then bill the missing raw usage with --bill-shortfalls. Use --missing only for items that " +
	"the provider says it has dropped, because any other item is billed twice if you enqueue it again."

// candidateAdvice says what to do about an item that could explain a drift. surplus says that the provider has more.
func candidateAdvice(item reconcile.Candidate, surplus bool) string {
	switch {
	case item.State == machine.Uncertain:
		return "An uncertain item may explain the difference: weir doesn't know whether it has arrived. Run weir recover, " +
			"which decides an item only if the provider's sums prove what happened to it."
	case item.State == machine.Rejected:
		return "A rejected item may have been counted: look in the provider's request log before you replace or abandon it."
	case surplus && item.Value.IsNegative():
		return "The provider may have dropped a negative item, or may still count it. Wait a day, unless the invoice is due " +
			"sooner. Only if the provider says that it has dropped the item, give the item's id to --missing, and then run " +
			"weir replace."
	case surplus:
		return "An accepted item may have been counted twice. If the provider's request log proves that, correct the " +
			"usage at the provider. Don't correct it twice: run weir reconcile again before any further correction."
	}
	return shortfallAdvice
}

func appendNew(all []string, advice string) []string {
	if advice == "" || slices.Contains(all, advice) {
		return all
	}
	return append(all, advice)
}
