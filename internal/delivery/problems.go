// Package delivery declares what can be wrong with relays, lanes, items and slots. Its folders have what a relay needs.
package delivery

import "github.com/weir-relay/weir/internal/delivery/problem"

type kind = problem.Kind

const (
	note    = problem.Note
	warning = problem.Warning
	ticket  = problem.Ticket
	page    = problem.Page
)

// Relays, and the database that they work in.
var (
	NoRelay = problem.Relays.Declare(kind{Code: "stopped.relays", Severity: page, Until: "you start one",
		Title: "No relay runs"})
	DeadRelay = problem.Relays.Declare(kind{Code: "stopped.one_relay", Severity: ticket,
		Title: "One of the relays is gone"})
	Muted = problem.Declare(kind{Code: "trouble.privileges", Severity: page,
		Title: "The relays have lost database privileges"})
	OnACopy = problem.Declare(kind{Code: "trouble.copy", Severity: page,
		Title: "The database is a copy, so nothing is sent"})
	CountingFails = problem.Declare(kind{Code: "trouble.counting", Severity: page,
		Title: "A relay can't count usage"})
	OldSnapshot = problem.Declare(kind{Code: "snapshot.old", Severity: note,
		Title: "Usage is added up less often"})
	SentElsewhere = problem.Copies.Declare(kind{Code: "copy.identities", Severity: page,
		Title: "Another database sends the same items"})
	Unnamed = problem.Copies.Declare(kind{Code: "copy.unnamed", Severity: warning,
		Title: "A database that bills has no home setting"})
)

// The steps of a relay's work. A step that has only just begun to fail is a warning.
var (
	CommitFails = problem.Declare(kind{Code: "trouble.commit", Severity: page,
		Title: "Commits don't finish"})
	LookFails = problem.Declare(kind{Code: "trouble.look", Severity: page,
		Title: "A relay can't read items"})
	HomeFails = problem.Declare(kind{Code: "trouble.home", Severity: page,
		Title: "A relay can't identify the database"})
	SettleFails = problem.Declare(kind{Code: "trouble.settle", Severity: page,
		Title: "The results of sends can't be saved"})
	ClaimFails = problem.Declare(kind{Code: "trouble.claim", Severity: page,
		Title: "New items can't be claimed"})
	SweepFails = problem.Declare(kind{Code: "trouble.sweep", Severity: page,
		Title: "The search for due items fails"})
	DueFails = problem.Declare(kind{Code: "trouble.due", Severity: page,
		Title: "Relays skip items that are due"})
	StageFails = problem.Declare(kind{Code: "trouble.stage", Severity: page,
		Title: "Your application can't enqueue items"})
	PlaceFails = problem.Declare(kind{Code: "trouble.place", Severity: page,
		Title: "Relays can't agree on a destination"})
	RowFails = problem.Declare(kind{Code: "trouble.row", Severity: page,
		Title: "Some items can't be updated"})
	SchemaFails = problem.Declare(kind{Code: "trouble.schema", Severity: page,
		Title: "The schema is incomplete"})
	ClockFails = problem.Declare(kind{Code: "trouble.clock", Severity: page,
		Title: "The database's clock is wrong"})
	StreamFails = problem.Declare(kind{Code: "trouble.stream", Severity: ticket,
		Title: "A relay can't read the WAL"})
	CheckpointFails = problem.Declare(kind{Code: "trouble.checkpoint", Severity: ticket,
		Title: "A relay can't save its WAL position"})
	PresenceFails = problem.Declare(kind{Code: "trouble.relays", Severity: ticket,
		Title: "A relay can't report to the others"})
	AttendFails = problem.Declare(kind{Code: "trouble.attend", Severity: ticket,
		Title: "A relay can't save its heartbeat"})
)

// StepFails returns the kind of a relay.Step.
func StepFails(step string) *problem.Kind { return problem.Lookup("trouble." + step) }

// Lanes. A wait pages once an event has waited for five minutes, and is milder until then.
var (
	Unserved = problem.Items.Declare(kind{Code: "unserved.lane", Severity: page,
		Title: "Items wait in a lane that no relay runs"})
	Halted = problem.Declare(kind{Code: "halted.lane", Severity: page,
		Title: "An item blocks a lane"})
	CantSend = problem.Declare(kind{Code: "delayed.cant_send", Severity: page,
		Title: "A lane can't send, since its calls fail"})
	Paused = problem.Controls.Declare(kind{Code: "paused.operator", Severity: note, Until: "you resume it",
		Title: "A person has paused a lane", Answers: []*problem.Answer{Resume}})
	PausedTooLong = problem.Controls.Declare(kind{Code: "paused.deadline", Severity: page,
		Title: "A paused lane must be resumed soon", Answers: []*problem.Answer{Resume}})
	Behind = problem.Declare(kind{Code: "delayed.behind", Severity: page,
		Title: "A lane is behind"})
	Failing = problem.Declare(kind{Code: "delayed.failing", Severity: page,
		Title: "Sends fail for some customers or ordering keys"})
	Unanswered = problem.Declare(kind{Code: "delayed.unanswered", Severity: page,
		Title: "The destination doesn't answer"})
	MayHaveDied = problem.Declare(kind{Code: "delayed.no_relay", Severity: page,
		Title: "A lane's relay may have died"})
	Doubled = problem.Declare(kind{Code: "delayed.doubled", Severity: note,
		Title: "Usage is held back to avoid double billing"})
	Stalled = problem.Declare(kind{Code: "progress.stalled", Severity: page,
		Title: "A lane makes no progress"})
	OldItemsWait = problem.Declare(kind{Code: "trouble.lane", Severity: ticket,
		Title: "A relay says that a lane's items wait"})
	OtherDestination = problem.Declare(kind{Code: "trouble.destination", Severity: page,
		Title: "Relays disagree on a lane's destination"})
	StaleOutcomes = problem.Declare(kind{Code: "stale.outcomes", Severity: warning,
		Title: "Sends finished after their lease had expired", Worsens: "a ticket if that goes on"})
)

// Items.
var (
	Queued = problem.Queue.Declare(kind{Code: "reason.items", Severity: ticket, Money: true, Answers: []*problem.Answer{ChangeCustomer},
		Title: "Items wait for your decision"})
	AlsoQueued = problem.Queue.Declare(kind{Code: "queue.items", Severity: ticket, Money: true, Answers: []*problem.Answer{ChangeCustomer},
		Title: "More items wait for your decision"})
	Unstaged = problem.Audits.Declare(kind{Code: "lost.unstaged", Severity: page,
		Title: "Rows of the outbox have no delivery state"})
	Orphaned = problem.Audits.Declare(kind{Code: "lost.orphaned", Severity: page,
		Title: "Items were deleted from the outbox"})
	Unplaced = problem.Audits.Declare(kind{Code: "lost.usage", Severity: ticket,
		Title: "Raw usage differs from weir's sums of it"})
	CountsDrift = problem.Audits.Declare(kind{Code: "counts.drift", Severity: ticket,
		Title: "The counts of items by state were wrong"})
	Resent = problem.Bills.Declare(kind{Code: "twice.resent", Severity: ticket,
		Title: "Items may be billed twice"})
	Unverified = problem.Gaps.Declare(kind{Code: "gap.unverified", Severity: note,
		Title: "A step to the invoice isn't verified"})
)

// The slot. None of these loses an item.
var (
	Polling = problem.Relays.Declare(kind{Code: "polling.stream", Severity: ticket,
		Title: "No relay reads the WAL"})
	SlotHeld = problem.Relays.Declare(kind{Code: "polling.slot_held", Severity: ticket,
		Title: "Another process has the slot"})
	SlotAtRisk = problem.Slots.Declare(kind{Code: "slot.at_risk", Severity: ticket,
		Title: "The slot is lost, or keeps much WAL"})
	SlotBehind = problem.Slots.Declare(kind{Code: "slot.behind", Severity: ticket,
		Title: "The relay is 15 minutes behind the WAL"})
	SlotUnsaved = problem.Slots.Declare(kind{Code: "slot.unsaved", Severity: ticket,
		Title: "The WAL position isn't saved"})
	SlotUnused = problem.Slots.Declare(kind{Code: "slot.unused", Severity: ticket,
		Title: "Nobody reads a slot"})
	FormerPrimary = problem.Slots.Declare(kind{Code: "slot.former_primary", Severity: note,
		Title: "The former primary may keep a slot"})
)

// Setup is the family of weir doctor's own checks. A member is named by its check.
var Setup = problem.Declare(kind{Code: "setup.*", Severity: ticket,
	Title: "A check of the set-up has found something"})

// ChangeCustomer sends the items of a customer that Stripe doesn't have to the right one. That takes many transactions,
// so it has no Apply: the console runs a part of weir replace.
var ChangeCustomer = &problem.Answer{Verb: "send to this customer", Name: "change customer", Asks: "customer"}

// Resume ends a person's pause of a lane.
var Resume = &problem.Answer{Verb: "resume the lane", Command: "resume"}
