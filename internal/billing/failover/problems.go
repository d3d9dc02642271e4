// Package failover tells people what a failover, a restore or a copy of the database may have done to their bills. It
// only reads: package home notices the event, and package reconcile corrects the hours.
package failover

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

var ofOldItems = problem.Topic{Check: "old items"}

// The problems of a database that may have lost commits, or may be a copy.
var (
	InDoubt = problem.Bills.Declare(problem.Kind{Code: "doubt.items", Severity: problem.Note,
		Title:   "Items are in doubt after a failover",
		Worsens: "a warning if relays won't correct the bills, and a ticket after a day or if the destination reports no sums"})
	LostCommits = problem.Bills.Declare(problem.Kind{Code: "doubt.lost_commits", Severity: problem.Warning,
		Title: "Commits may have been lost"})
	Refunded = problem.Bills.Declare(problem.Kind{Code: "doubt.refund", Severity: problem.Warning,
		Title: "Usage was probably lost in a failover"})
	AwaitingSums = ofOldItems.Declare(problem.Kind{Code: "old.awaiting_sums", Severity: problem.Note,
		Title: "Old items wait for the provider's sums"})
	AlreadyCounted = ofOldItems.Declare(problem.Kind{Code: "old.already_counted", Severity: problem.Ticket,
		Title: "Old items seem to be billed already"})
	Unclear = ofOldItems.Declare(problem.Kind{Code: "old.unclear", Severity: problem.Ticket,
		Title: "Old items may be billed already"})
)

// Inspector looks for these problems, and for slots that a failover has left.
type Inspector struct {
	DB    machine.DB
	Lanes purpose.Settings
	// Billing returns the provider of a lane.
	Billing func(lane string) provider.Provider
	// OpenFrom returns for each lane an id below which it has no open item that waits for a billing provider.
	OpenFrom func(context.Context) map[string]int64

	Home       string // the setting
	Slot       string
	Streams    bool // relays read that slot
	Reconciles bool
	Reconcile  reconcile.Config
	KeepUsage  time.Duration // how long raw rows are kept
}

// Sources returns all its checks.
func (in Inspector) Sources() []problem.Source {
	return []problem.Source{
		{Of: "Old items", Find: in.checkOldItems},
		{Of: "Items in doubt", Find: in.checkInDoubt},
		{Of: "The database's home", Find: in.checkHomeName},
		{Of: "Unused slots", Find: in.checkSlots},
		{Of: "Refunds after a failover", Find: in.checkRefunds, Slow: true},
	}
}
