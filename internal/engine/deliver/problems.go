// Package deliver declares what can be wrong with relays, lanes, items and slots. Its folders have the parts of a relay.
package deliver

import "github.com/weir-relay/weir/internal/core/problem"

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
		Title: "No relay runs",
		Cause: "The last relay has died, or events have waited for ten minutes since it was stopped. Until then, this is milder."})
	DeadRelay = problem.Relays.Declare(kind{Code: "stopped.one_relay", Severity: ticket,
		Title: "One of the relays is gone", Cause: "It has died or lost the database, and none has replaced it."})
	Muted = problem.Declare(kind{Code: "trouble.privileges", Severity: page,
		Title: "The relays have lost privileges", Cause: "Their role may no longer write `weir.relays`."})
	OnACopy = problem.Declare(kind{Code: "trouble.copy", Severity: page,
		Title: "A relay sends nothing from a copy", Cause: "The database is a copy whose original may be alive."})
	CountingFails = problem.Declare(kind{Code: "trouble.counting", Severity: page,
		Title: "A relay can't count usage", Cause: "Postgres refuses a statement that adds up raw usage."})
	OldSnapshot = problem.Declare(kind{Code: "snapshot.old", Severity: note,
		Title: "Usage is added up less often", Cause: "A long transaction keeps an old snapshot, which slows each pass."})
	SentElsewhere = problem.Copies.Declare(kind{Code: "copy.identities", Severity: page,
		Title: "Another database sends the same items", Cause: "A relay runs on a copy, or two databases share a `subject_ref`."})
	Unnamed = problem.Copies.Declare(kind{Code: "copy.unnamed", Severity: warning,
		Title: "A database that bills has no name", Cause: "Without the setting `home`, a relay on a snapshot could bill again."})
)

// The steps of a relay's work. A step that has only just begun to fail is a warning.
var (
	CommitFails = problem.Declare(kind{Code: "trouble.commit", Severity: page,
		Title: "Commits don't finish", Cause: "They wait for a synchronous standby that is away."})
	LookFails = problem.Declare(kind{Code: "trouble.look", Severity: page,
		Title: "A relay can't read items", Cause: "A privilege is missing, or a table is locked."})
	HomeFails = problem.Declare(kind{Code: "trouble.home", Severity: page,
		Title: "A relay can't identify the database", Cause: "Postgres doesn't let it read or write `weir.home`."})
	SettleFails = problem.Declare(kind{Code: "trouble.settle", Severity: page,
		Title: "Outcomes can't be recorded", Cause: "The disk is full, or a lock, trigger or privilege prevents the write."})
	ClaimFails = problem.Declare(kind{Code: "trouble.claim", Severity: page,
		Title: "New items can't be claimed", Cause: "The disk is full, or a lock, trigger or privilege prevents the write."})
	SweepFails = problem.Declare(kind{Code: "trouble.sweep", Severity: page,
		Title: "The search for due items fails", Cause: "Postgres refuses the statement, or answers too late."})
	DueFails = problem.Declare(kind{Code: "trouble.due", Severity: page,
		Title: "Claims pass over due items", Cause: "Another session has locked their rows, or a trigger undoes the update."})
	StageFails = problem.Declare(kind{Code: "trouble.stage", Severity: page,
		Title: "New items get no state", Cause: "The trigger of `weir.outbox` is off."})
	PlaceFails = problem.Declare(kind{Code: "trouble.place", Severity: page,
		Title: "Relays can't agree on a destination", Cause: "A relay can't compare its lane with those of the others."})
	RowFails = problem.Declare(kind{Code: "trouble.row", Severity: page,
		Title: "Some items can't be updated", Cause: "A constraint or a trigger refuses their rows."})
	SchemaFails = problem.Declare(kind{Code: "trouble.schema", Severity: page,
		Title: "The schema is incomplete", Cause: "An index, a trigger or another object was dropped or disabled."})
	ClockFails = problem.Declare(kind{Code: "trouble.clock", Severity: page,
		Title: "The database's clock is wrong", Cause: "It differs from the provider's, so usage waits or gets the wrong hour."})
	StreamFails = problem.Declare(kind{Code: "trouble.stream", Severity: ticket,
		Title: "A relay can't read the WAL", Cause: "It lacks `wal_level`, a privilege, a free slot or a direct connection."})
	CheckpointFails = problem.Declare(kind{Code: "trouble.checkpoint", Severity: ticket,
		Title: "A relay can't save its WAL position", Cause: "Postgres refuses the write to `weir.checkpoints`."})
	PresenceFails = problem.Declare(kind{Code: "trouble.relays", Severity: ticket,
		Title: "A relay can't report to the others", Cause: "Postgres refuses the write to `weir.relays`."})
	AttendFails = problem.Declare(kind{Code: "trouble.attend", Severity: ticket,
		Title: "A relay can't record that it works here", Cause: "Postgres refuses the write to `weir.home`."})
)

// StepFails returns the kind of a relay.Step.
func StepFails(step string) *problem.Kind { return problem.Lookup("trouble." + step) }

// Lanes. A wait pages once an event has waited for five minutes, and is milder until then.
var (
	Unserved = problem.Items.Declare(kind{Code: "unserved.lane", Severity: page,
		Title: "No relay has a lane", Cause: "The lane isn't configured, or a producer has mistyped `exporter`."})
	Halted = problem.Declare(kind{Code: "halted.lane", Severity: page,
		Title: "An item blocks a lane", Cause: "The lane keeps its order, and the item waits for a person."})
	CantSend = problem.Declare(kind{Code: "paused.lane", Severity: page,
		Title: "A lane can't send",
		Cause: "The destination is down, limits the rate, or refuses the credentials. Only the last pages at once."})
	Paused = problem.Controls.Declare(kind{Code: "paused.operator", Severity: note, Until: "you resume it",
		Title: "A person has paused a lane",
		Cause: "Somebody ran `weir pause`. It is a ticket after ten minutes, or for messages once one has waited for a day."})
	PausedTooLong = problem.Controls.Declare(kind{Code: "paused.deadline", Severity: page,
		Title: "A pause endangers an invoice or a horizon", Cause: "Usage waits in a paused lane, or an item was tried before the pause."})
	Behind = problem.Declare(kind{Code: "delayed.behind", Severity: page,
		Title: "A lane is behind", Cause: "More events come in than go out, or something holds the oldest one up."})
	Failing = problem.Declare(kind{Code: "delayed.failing", Severity: page,
		Title: "Sends fail for some keys", Cause: "The destination fails on the items of some customers or keys."})
	Unanswered = problem.Declare(kind{Code: "delayed.unanswered", Severity: page,
		Title: "No call is answered", Cause: "The destination or the network hangs."})
	MayHaveDied = problem.Declare(kind{Code: "delayed.no_relay", Severity: page,
		Title: "A lane's relay may have died", Cause: "It has stopped reading the WAL, and hasn't said why."})
	Doubled = problem.Declare(kind{Code: "delayed.doubled", Severity: note,
		Title: "A lane holds a customer's usage", Cause: "Two subscriptions or prices would each bill it."})
	Stalled = problem.Declare(kind{Code: "progress.stalled", Severity: page,
		Title: "A lane makes no progress", Cause: "It has due items and sends none, although no step fails."})
	OldItemsWait = problem.Declare(kind{Code: "trouble.lane", Severity: ticket,
		Title: "A relay says that a lane's items wait", Cause: "As a rule, it can't read the provider's sums, which old items need."})
	OtherDestination = problem.Declare(kind{Code: "trouble.destination", Severity: page,
		Title: "A relay has another destination", Cause: "Its URL or account differs from the one that the lane has sent to."})
	StaleOutcomes = problem.Declare(kind{Code: "stale.outcomes", Severity: warning,
		Title: "Outcomes came after their lease",
		Cause: "A relay was frozen, or sends outlast `policy.lease`. It is a ticket if it keeps happening."})
)

// Items.
var (
	Queued = problem.Queue.Declare(kind{Code: "reason.items", Severity: ticket, Money: true, Answers: []*problem.Answer{ChangeCustomer},
		Title: "Items wait for a person", Cause: "They are rejected or quarantined, or uncertain, which pages. This is the largest group."})
	AlsoQueued = problem.Queue.Declare(kind{Code: "queue.items", Severity: ticket, Money: true, Answers: []*problem.Answer{ChangeCustomer},
		Title: "More items wait for a person", Cause: "These are the other groups of the queue."})
	Unstaged = problem.Audits.Declare(kind{Code: "lost.unstaged", Severity: page,
		Title: "Rows of the outbox have no state", Cause: "The outbox's triggers didn't run for them."})
	Orphaned = problem.Audits.Declare(kind{Code: "lost.orphaned", Severity: page,
		Title: "Items were deleted", Cause: "Somebody has deleted rows of `weir.outbox` while its triggers were off."})
	Unplaced = problem.Audits.Declare(kind{Code: "lost.usage", Severity: ticket,
		Title: "Raw usage differs from its windows", Cause: "Rows or windows were changed after they were counted."})
	CountsDrift = problem.Audits.Declare(kind{Code: "counts.drift", Severity: ticket,
		Title: "The counts of states were wrong", Cause: "Somebody has changed `weir.deliveries` by hand."})
	Resent = problem.Bills.Declare(kind{Code: "twice.resent", Severity: ticket,
		Title: "Items may be billed twice", Cause: "They were sent again when the provider may have forgotten the first time."})
	Unverified = problem.Gaps.Declare(kind{Code: "gap.unverified", Severity: note,
		Title: "A step to the invoice isn't verified", Cause: "Its check is off, hasn't run lately, or fails. Only `weir doctor` has this code."})
)

// The slot. None of these loses an item.
var (
	Polling = problem.Relays.Declare(kind{Code: "polling.stream", Severity: ticket,
		Title: "No relay reads the WAL", Cause: "Relays can't connect, wait for a new slot, or must poll. For five minutes, this is a note."})
	SlotHeld = problem.Relays.Declare(kind{Code: "polling.slot_held", Severity: ticket,
		Title: "Another process has the slot", Cause: "Something other than a relay reads it, or a dead relay's connection remains."})
	SlotAtRisk = problem.Slots.Declare(kind{Code: "slot.at_risk", Severity: ticket,
		Title: "The slot is lost, or keeps much WAL", Cause: "Nobody reads it, or its reader is behind. Over 4 GiB, this pages."})
	SlotBehind = problem.Slots.Declare(kind{Code: "slot.behind", Severity: ticket,
		Title: "The stream is 15 minutes behind", Cause: "The walsender is stuck, or slower than the application's writes."})
	SlotUnsaved = problem.Slots.Declare(kind{Code: "slot.unsaved", Severity: ticket,
		Title: "The WAL position isn't saved", Cause: "The checkpoint is stuck, so the server keeps WAL that was read."})
	SlotGivenUp = problem.Slots.Declare(kind{Code: "slot.stopped", Severity: warning,
		Title: "A relay has given up its slot", Cause: "The slot kept more WAL than `replication.max_retained_wal`."})
	SlotRecreated = problem.Slots.Declare(kind{Code: "slot.recreated", Severity: ticket,
		Title: "A relay has created a new slot", Cause: "The old one was invalid or unreadable. After a failover, this is milder."})
	SlotUnused = problem.Slots.Declare(kind{Code: "slot.unused", Severity: ticket,
		Title: "Nobody reads a slot", Cause: "A relay has created it under another name, and the server keeps WAL for it."})
	FormerPrimary = problem.Slots.Declare(kind{Code: "slot.former_primary", Severity: note,
		Title: "The former primary may keep a slot", Cause: "After a switchover, relays can't see the old server to drop it."})
)

// Setup is the family of weir doctor's own checks. A member is named by its check.
var Setup = problem.Declare(kind{Code: "setup.*", Severity: ticket,
	Title: "A check of the set-up has found something",
	Cause: "The server, a role, the schema or a destination isn't as weir needs it. Only `weir doctor` has these codes."})

// ChangeCustomer sends the items of a customer that Stripe doesn't have to the right one. That takes many transactions,
// so it has no Apply: the console runs a part of weir replace.
var ChangeCustomer = &problem.Answer{Verb: "send to this customer", Name: "change customer", Asks: "customer"}
