// Package failover tells people what a failover, a restore or a copy of the database may have done to their bills. It
// only reads: package home notices the event, and package reconcile corrects the hours.
package failover

import "github.com/weir-relay/weir/internal/core/problem"

var ofOldItems = problem.Topic{Check: "old items"}

// The problems of a database that may have lost commits, or may be a copy.
var (
	InDoubt = problem.Bills.Declare(problem.Kind{Code: "doubt.items", Severity: problem.Ticket,
		Title: "Items are in doubt",
		Cause: "The destination had their identifiers from before a failover, maybe with other content."})
	LostCommits = problem.Bills.Declare(problem.Kind{Code: "doubt.lost_commits", Severity: problem.Warning,
		Title: "Commits may have been lost", Cause: "The database was restored, or a standby became the primary."})
	Refunded = problem.Bills.Declare(problem.Kind{Code: "doubt.refund", Severity: problem.Warning,
		Title: "Usage was probably lost in a failover",
		Cause: "Relays have taken back what the provider had and the database lacks."})
	AwaitingSums = ofOldItems.Declare(problem.Kind{Code: "old.awaiting_sums", Severity: problem.Note,
		Title: "Old items wait for the provider's sums",
		Cause: "Another copy of the database, or another job, may have sent them."})
	AlreadyCounted = ofOldItems.Declare(problem.Kind{Code: "old.already_counted", Severity: problem.Ticket,
		Title: "Old items seem to be billed already",
		Cause: "The provider's sums contain items that this database hasn't delivered."})
	Unclear = ofOldItems.Declare(problem.Kind{Code: "old.unclear", Severity: problem.Ticket,
		Title: "Old items may be billed already",
		Cause: "The provider's sums couldn't tell whether another copy or job has sent them."})
)
