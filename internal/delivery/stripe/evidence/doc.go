// Package evidence reads what Stripe says of events after it has accepted them: the sums that it
// bills, and reports of events that failed.
//
//	event ──► accepted ──► processed ──► summary, an hour of a customer's usage ──► Records.Summaries
//	                           └───────► error report ──► webhook: ParseEvent ────► Records.ErrorReport
//	                                          └─────────► polling ────────────────► Records.ErrorReports
//
// A relay clears old items by the sums. Package reconcile compares them with what was sent, and package reports rejects
// the items that a report names. Package fromstripe reads subscriptions and invoices.
package evidence
