package count

import (
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/unbilled"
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
		Title: "No relay counts raw usage", Cause: "weir.usage has rows, and no relay has usage.meters."})
	SourceFails = ofUsage.Declare(problem.Kind{Code: "usage.source", Severity: problem.Page, Money: true,
		Stops: "a table can't be counted",
		Title: "A source of usage can't be counted",
		Cause: "An attached table or its view has changed, or may not be read."})
	Lags = ofUsage.Declare(problem.Kind{Code: "usage.uncounted", Severity: problem.Page,
		Stops: "no relay counts it",
		Title: "Raw usage waits to be counted", Cause: "No relay has counted it for five minutes."})
	Unwatched = ofUsage.Declare(problem.Kind{Code: "usage.unwatched", Severity: problem.Warning,
		Title: "Writes to a table can escape", Cause: "An attached or subscribed table lacks a part of its set-up."})
	LevelsHeld = ofUsage.Declare(problem.Kind{Code: "usage.levels_held", Severity: problem.Ticket, Money: true,
		Title: "No relay has the meter of these levels",
		Cause: "A meter was removed from the settings while its levels went on."})
	SameKey = ofUsage.Declare(problem.Kind{Code: "usage.same_key", Severity: problem.Ticket, Money: true,
		Title: "Keys have levels in two series",
		Cause: "A key got a level under other dimensions, and the meter lacks `same_key`."})
	strayCustomers = ofUsage.Declare(problem.Kind{Code: "usage.unknown_lane", Severity: problem.Ticket,
		Title: "Customers are in an unknown lane",
		Cause: "Rows of weir.customers name a lane that isn't configured."})
	MeterQuestion = ofMeters.Declare(problem.Kind{Code: "meters.question", Severity: problem.Ticket, Money: true,
		Title: "A meter's settings would bill it wrongly",
		Cause: "Its settings differ from the stored ones in a way that may bill usage twice, or not at all."})
	MetersDiffer = ofMeters.Declare(problem.Kind{Code: "meters.differ", Severity: problem.Ticket,
		Title: "Relays disagree about a meter",
		Cause: "A relay has other settings for a meter than those in force."})
)

// Usage that is counted and looks wrong. Each is named after the Kind of its report.Warning.
var (
	_ = ofUsage.Declare(problem.Kind{Code: "usage.dimension", Severity: problem.Ticket,
		Title: "A dimension is invalid", Cause: "Its value is empty, too long, or has spaces around it."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.ended_level", Severity: problem.Warning,
		Title: "Levels were ended", Cause: "The meter's aggregate or dimensions changed, or a person ended them."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.future", Severity: problem.Ticket,
		Title: "Usage is dated in the future", Cause: "The producer's clock or unit of time is wrong."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.max_series", Severity: problem.Warning,
		Title: "A window has too many series",
		Cause: "A tenant has more combinations of dimensions than `max_series`."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.negative_level", Severity: problem.Warning,
		Title: "A level is negative", Cause: "The producer may record differences instead of levels."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_expiry", Severity: problem.Ticket,
		Title: "Readings never expire",
		Cause: "A job records levels regularly, and the meter lacks `expire_after`."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_key", Severity: problem.Ticket,
		Title: "Usage lacks its key", Cause: "The meter counts unique keys, and the producer records none."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_readings", Severity: problem.Ticket,
		Title: "A meter's readings have stopped", Cause: "The job that records its levels no longer runs."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.old_level", Severity: problem.Warning,
		Title: "Levels were too old to bill in full",
		Cause: "They date from more than 35 days before they were counted."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.planned", Severity: problem.Note,
		Title: "Usage waits for a renewal",
		Cause: "A level or a peak is dated at the tenant's next billing period."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.silent", Severity: problem.Ticket,
		Title: "A meter has fallen silent", Cause: "Its producers no longer record usage, or it is retired."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.stopped_readings", Severity: problem.Ticket,
		Title: "A level is billed without readings",
		Cause: "A key's regular readings have stopped, and its last level doesn't expire."})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.time_zone", Severity: problem.Ticket,
		Title: "Rows seem to have a wrong time zone",
		Cause: "An attached table's rows are dated whole hours from when they were written."})
)

// The problems of thresholds.
var (
	thresholdMeter = ofThresholds.Declare(problem.Kind{Code: "thresholds.unknown_meter", Severity: problem.Ticket,
		Title: "Thresholds name an unknown meter",
		Cause: "The meter in weir.thresholds is misspelt, or not configured."})
	thresholdBills = ofThresholds.Declare(problem.Kind{Code: "thresholds.billing_lane", Severity: problem.Ticket,
		Title: "Thresholds name a lane that bills", Cause: "Only a webhook or a broker takes their messages."})
	thresholdLane = ofThresholds.Declare(problem.Kind{Code: "thresholds.unknown_lane", Severity: problem.Ticket,
		Title: "Thresholds name an unknown lane", Cause: "No relay has the lane in weir.thresholds."})
	thresholdRefused = ofThresholds.Declare(problem.Kind{Code: "thresholds.refused", Severity: problem.Ticket,
		Title: "The messages of thresholds are refused",
		Cause: "A constraint, a trigger or a missing grant keeps them out of the outbox."})
	thresholdsOverdue = ofThresholds.Declare(problem.Kind{Code: "thresholds.overdue", Severity: problem.Ticket,
		Title: "Usage isn't compared with its thresholds",
		Cause: "Relays are behind, or a transaction locks weir.gauges."})
)

// Why usage is held, with the title, the cause and the fix. Each is named after its value of weir.windows.held.
var (
	heldUnknownMeter = declareHold("held.unknown_meter", "No meter of that name",
		"A producer records a meter that usage.meters lacks.",
		"If the name is right, add the meter to `usage.meters` and restart the relays: the rows are kept. For a "+
			"mistyped sum or count that nobody has recorded again, add it with all of the right meter's settings, and "+
			"with that meter's `event`, which is its name by default. Otherwise correct the producer. "+recordWrittenOff)
	_ = declareHold("held.invalid", "A value is missing or out of range",
		"Rows of an attached table lack a tenant, a time or a number.",
		"Insert only the invalid rows of the attached table again as they should be, unless somebody has done so. "+
			"Then run `weir usage write-off --held invalid`.")
	_ = waivable("held.no_meter", "The meter's settings were deleted",
		"Its row of weir.meters is gone.",
		"Restart a relay that has the meter.")
	HeldNoCustomer = waivable("held.no_customer", "The tenant has no customer in the meter's lane",
		"Nobody has said which customer the tenant is, or that it is free.",
		"Give the tenant a row in what `usage.customers_query` or `usage.customers_from` reads. Without those "+
			"settings, insert it into `weir.customers`, with the meter's lane as `exporter`.", unbilled.SetCustomer)
	_ = declareHold("held.max_series", "Too many combinations of dimensions",
		"A tenant's window has more series than the meter's `max_series`.",
		"Stripe takes 100 for a customer and meter: use fewer dimensions, "+billWrittenOff+" For other "+
			"providers, raise `max_series`.")
	_ = declareHold("held.late_edge", "A billing period ends within counted usage",
		"weir learnt of the period's end when it could no longer split the usage.",
		"Correct the tenant's rows in `weir.edges`, or "+billWrittenOff)
	_ = declareHold("held.mixed_dimensions", "One period was counted with two lists of dimensions",
		"An edge was deleted at which the meter's dimensions changed.",
		"Insert the deleted row of `weir.edges` again, or "+billWrittenOff)
	_ = waivable("held.too_many_digits", "The value has more than 15 digits",
		"Usage was recorded with a wrong value, or in too small a unit.",
		"Take a wrong value back with a correction, unless somebody has done so, or record the meter in a larger unit.")
	_ = declareHold("held.tenant_key_invalid", "The tenant has characters that can't be seen",
		"The producer passes a key with spaces or control characters.",
		"Correct the producer. "+recordWrittenOff)
	_ = declareHold("held.item_locked", "An open transaction has written the window's item",
		"Somebody has inserted an item with its identity, and hasn't committed.",
		"End it: `weir usage status` names it.")
	_ = declareHold("held.item_refused", "The database refuses the window's item",
		"A constraint, a trigger or a missing grant keeps it out of the outbox.",
		"Remove or correct the constraint or trigger, or give the grant: `weir usage status` names it.")
	_ = declareHold("held.window_locked", "The window is locked or can't be written",
		"A transaction, a constraint or a trigger keeps relays from changing weir.windows.",
		"The relay's log names the transaction, constraint or trigger: end or correct it.")
	_ = declareHold("held.item_exists", "The outbox has the window's item already",
		"weir.windows was restored to an earlier state than the outbox.",
		"A table was restored: compare the window with its item in `weir explain TENANT`, run `weir usage "+
			"write-off`, and then bill by hand only what the item lacks, unless somebody has done so.")
	HeldTwoWays = declareHold("held.two_ways", "The same events seem to be recorded in two of weir.outbox, weir.usage and a followed table",
		"The application has changed its way in, and the old one still runs.",
		mendTwoWays, sameEvents, differentEvents)
	_ = declareHold("held.reported_before", "Another job may have reported the rows that `since` bills, and the provider's sums can't show that",
		"The meter's `since` reaches back to before weir billed it.",
		mendReportedBefore)
	heldMeterQuestion = declareHold("held.meter_question", "The meter's settings would bill it wrongly",
		"A question about the meter isn't answered yet.",
		"Answer the question about the meter in `weir status`.")
	_ = declareHold("held.future", "A peak or a level is dated in the future",
		"The producer's clock or unit of time may be wrong.",
		mendFuture)
	_ = declareHold("held.tenant_shared", "Another database has the tenant too",
		"The application has written its usage to two databases.",
		"Run `weir usage move` to the database that takes the tenant's writes. `weir doctor` names both.")
	_ = declareHold("held.tenant_moved", "The tenant has moved, and this usage hasn't",
		"Usage was recorded in the old database after the move.",
		"Repeat `weir usage move`. `weir doctor` names the tenant.")
	_ = declareHold("held.tenant_unchecked", "The tenant is new, and the databases aren't compared yet",
		"No relay has checked that only this database has the tenant.",
		mendUnchecked)
	_ = declareHold("held.name_unchecked", "The database is new to the list, and isn't compared yet",
		"No relay has checked that its name is unique.",
		mendUnchecked)
	_ = declareHold("held.same_name", "Another database has the same name",
		"It was cloned from the other one, so their items would share identifiers.",
		"Give one its own name with `weir usage shard`; `weir doctor` has the whole command.")
	heldOther = waivable("held.*", "Its windows emit nothing",
		"Another release has held them, for a reason that this one doesn't know.",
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
