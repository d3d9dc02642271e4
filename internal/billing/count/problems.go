package count

import (
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

var (
	ofUsage      = problem.Topic{Check: "usage"}
	ofMeters     = problem.Topic{Check: "meters"}
	ofThresholds = problem.Topic{Check: "thresholds"}
	ofHolds      = problem.Topic{Check: "usage", Command: "weir usage status", Button: "See what is held", Path: "/queue"}
)

// The problems of counting.
var (
	NoMeters = ofUsage.Declare(problem.Kind{Code: "usage.no_meters", Severity: problem.Page, Money: true,
		Stops: "no relay has meters to count it",
		Title: "No relay counts raw usage"})
	SourceFails = ofUsage.Declare(problem.Kind{Code: "usage.source", Severity: problem.Page, Money: true,
		Stops: "a table can't be counted",
		Title: "A source of usage can't be counted"})
	Lags = ofUsage.Declare(problem.Kind{Code: "usage.uncounted", Severity: problem.Page,
		Stops: "no relay counts it",
		Title: "Raw usage waits to be counted"})
	Unwatched = ofUsage.Declare(problem.Kind{Code: "usage.unwatched", Severity: problem.Warning,
		Title: "Writes to a table can escape"})
	LevelsHeld = ofUsage.Declare(problem.Kind{Code: "usage.levels_held", Severity: problem.Ticket, Money: true,
		Title: "No relay has the meter of these levels"})
	SameKey = ofUsage.Declare(problem.Kind{Code: "usage.same_key", Severity: problem.Ticket, Money: true,
		Title: "Keys have levels in two series"})
	strayCustomers = ofUsage.Declare(problem.Kind{Code: "usage.unknown_lane", Severity: problem.Ticket,
		Title: "Customers are in an unknown lane"})
	nullValues = ofUsage.Declare(problem.Kind{Code: "usage.null_values", Severity: problem.Note,
		Title: "Rows with the value NULL bill nothing"})
	misnamedDimension = ofUsage.Declare(problem.Kind{Code: "usage.misnamed_dimension", Severity: problem.Warning,
		Title: "Events lack a dimension, and have an unknown one"})
	MeterQuestion = ofMeters.Declare(problem.Kind{Code: "meters.question", Severity: problem.Ticket, Money: true,
		Title: "A meter's settings would bill it wrongly"})
	MetersDiffer = ofMeters.Declare(problem.Kind{Code: "meters.differ", Severity: problem.Ticket,
		Title: "Relays disagree about a meter"})
)

// Usage that is counted and looks wrong. Each is named after the Kind of its report.Warning.
var (
	_ = ofUsage.Declare(problem.Kind{Code: "usage.dimension", Severity: problem.Ticket,
		Title: "A dimension is invalid"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.ended_level", Severity: problem.Warning,
		Title: "Levels were ended"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.future", Severity: problem.Ticket,
		Title: "Usage is dated in the future"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.max_series", Severity: problem.Warning,
		Title: "A window has too many series"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.negative_level", Severity: problem.Warning,
		Title: "A level is negative"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_expiry", Severity: problem.Ticket,
		Title: "Readings never expire"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_key", Severity: problem.Ticket,
		Title: "Usage lacks its key"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_readings", Severity: problem.Ticket,
		Title: "A meter's readings have stopped"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.old_level", Severity: problem.Warning,
		Title: "Levels were too old to bill in full"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.planned", Severity: problem.Note,
		Title: "Usage waits for a renewal"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.silent", Severity: problem.Ticket,
		Title: "A meter has fallen silent"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.stopped_readings", Severity: problem.Ticket,
		Title: "A level is billed without readings"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.time_zone", Severity: problem.Ticket,
		Title: "Rows seem to have a wrong time zone"})
)

// The problems of thresholds.
var (
	thresholdMeter = ofThresholds.Declare(problem.Kind{Code: "thresholds.unknown_meter", Severity: problem.Ticket,
		Title: "Thresholds name an unknown meter"})
	thresholdBills = ofThresholds.Declare(problem.Kind{Code: "thresholds.billing_lane", Severity: problem.Ticket,
		Title: "Thresholds name a lane that bills"})
	thresholdLane = ofThresholds.Declare(problem.Kind{Code: "thresholds.unknown_lane", Severity: problem.Ticket,
		Title: "Thresholds name an unknown lane"})
	thresholdRefused = ofThresholds.Declare(problem.Kind{Code: "thresholds.refused", Severity: problem.Ticket,
		Title: "The messages of thresholds are refused"})
	thresholdsOverdue = ofThresholds.Declare(problem.Kind{Code: "thresholds.overdue", Severity: problem.Ticket,
		Title: "Usage isn't compared with its thresholds"})
)

// Why usage is held, with the title, the cause and the fix. Each is named after its value of weir.windows.held.
var (
	heldUnknownMeter = declareHold("held.unknown_meter", "No meter of that name",
		"If the name is right, add the meter to `usage.meters` and restart the relays: the rows are kept. For a "+
			"mistyped sum or count that nobody has recorded again, add it with all of the right meter's settings, and "+
			"with that meter's `event`, which is its name by default. Otherwise correct the producer. "+recordWrittenOff, writeOffHeld)
	_ = declareHold("held.invalid", "A value is missing or out of range",
		"Insert only the invalid rows of the attached table again as they should be, unless somebody has done so. "+
			"Then run `weir usage write-off --held invalid`.", writeOffHeld)
	_ = waivable("held.no_meter", "The meter's settings were deleted",
		"Restart a relay that has the meter.")
	HeldNoCustomer = waivable("held.no_customer", "The tenant has no customer in the meter's lane",
		"Give the tenant a row in what `usage.customers_query` or `usage.customers_from` reads. Without those "+
			"settings, insert it into `weir.customers`, with the meter's lane as `exporter`.", unbilled.SetCustomer)
	_ = declareHold("held.max_series", "Too many combinations of dimensions",
		"Stripe takes 100 for a customer and meter: use fewer dimensions, "+billWrittenOff+" For other "+
			"providers, raise `max_series`.", writeOffHeld)
	_ = declareHold("held.late_edge", "A billing period ends within counted usage",
		"Correct the tenant's rows in `weir.edges`, or "+billWrittenOff, writeOffHeld)
	_ = declareHold("held.mixed_dimensions", "One period was counted with two lists of dimensions",
		"Insert the deleted row of `weir.edges` again, or "+billWrittenOff, writeOffHeld)
	_ = waivable("held.too_many_digits", "The value has more than 15 digits",
		"Take a wrong value back with a correction, unless somebody has done so, or record the meter in a larger unit.")
	_ = declareHold("held.tenant_key_invalid", "The tenant has characters that can't be seen",
		"Correct the producer. "+recordWrittenOff, writeOffHeld)
	_ = declareHold("held.item_locked", "An open transaction has written the window's item",
		"End it: `weir usage status` names it.")
	_ = declareHold("held.item_refused", "The database refuses the window's item",
		"Remove or correct the constraint or trigger, or give the grant: `weir usage status` names it.")
	_ = declareHold("held.window_locked", "The window is locked or can't be written",
		"The relay's log names the transaction, constraint or trigger: end or correct it.")
	_ = declareHold("held.item_exists", "The outbox has the window's item already",
		"A table was restored: compare the window with its item in `weir explain TENANT`, run `weir usage "+
			"write-off`, and then bill by hand only what the item lacks, unless somebody has done so.", writeOffHeld)
	HeldTwoWays = declareHold("held.two_ways", "The same events seem to be recorded in two of weir.outbox, weir.usage and a followed table",
		mendTwoWays, sameEvents, differentEvents)
	_ = declareHold("held.reported_before", "Another job may have reported the rows that `since` bills, and the provider's sums can't show that",
		mendReportedBefore, writeOffHeld)
	heldMeterQuestion = declareHold("held.meter_question", "The meter's settings would bill it wrongly",
		"Answer the question about the meter in `weir status`.")
	_ = declareHold("held.future", "A peak or a level is dated in the future",
		mendFuture, writeOffHeld)
	_ = declareHold("held.tenant_shared", "Another database has the tenant too",
		"Run `weir usage move` to the database that takes the tenant's writes. `weir doctor` names both.")
	_ = declareHold("held.tenant_moved", "The tenant has moved, and this usage hasn't",
		"Repeat `weir usage move`. `weir doctor` names the tenant.")
	_ = declareHold("held.tenant_unchecked", "The tenant is new, and the databases aren't compared yet",
		mendUnchecked)
	_ = declareHold("held.name_unchecked", "The database is new to the list, and isn't compared yet",
		mendUnchecked)
	_ = declareHold("held.same_name", "Another database has the same name",
		"Give one its own name with `weir usage shard`; `weir doctor` has the whole command.")
	heldOther = waivable("held.*", "Its windows emit nothing",
		"See `weir usage status`.")
)

// The write-off comes first. After it, weir can't send the usage too, and a second write-off finds nothing to bill.
const (
	billWrittenOff   = "run `weir usage write-off`, and then bill by hand only what it has written off."
	recordWrittenOff = "Run `weir usage write-off`, and then record only what it has written off, correctly and with new ids. " +
		"Record nothing that the producer has repeated."
)

const mendUnchecked = "If this lasts, start a relay of the first database, and see that it can reach all others."

const mendFuture = "If its time is right, weir sends it then. Otherwise check the producer's clock, and drop it with " +
	"`weir usage write-off`, and with --tenant if others are right. For a maximum of the current billing period, run " +
	"`weir usage correct` instead, with the row's time from weir.usage. Then record the present values or keys again."

const mendReportedBefore = "If nobody has, give the meter `shadow: false`, and restart the relays: weir bills them. If another " +
	"job has, stop it, and run `weir usage write-off`: weir then bills only further usage, and of a peak what exceeds this."

const mendTwoWays = "If they are the same events, stop one of the two ways, and then run " +
	"`weir usage settle --why two_ways --meter METER --events same`: weir drops the copies, and takes back those that it has sent. " +
	"If they are different events, run `weir usage settle --why two_ways --meter METER --events different`: weir bills both, " +
	"and doesn't ask again for this meter."
