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
		Stops: "no relay has meters to count raw usage",
		Title: "No relay counts raw usage"})
	SourceFails = ofUsage.Declare(problem.Kind{Code: "usage.source", Severity: problem.Page, Money: true,
		Stops: "the usage in a table can't be counted",
		Title: "The usage in a table can't be counted"})
	Lags = ofUsage.Declare(problem.Kind{Code: "usage.uncounted", Severity: problem.Page,
		Stops: "no relay is counting raw usage",
		Title: "Raw usage waits to be counted"})
	Unwatched = ofUsage.Declare(problem.Kind{Code: "usage.unwatched", Severity: problem.Warning,
		Title: "weir may miss writes to a table"})
	LevelsHeld = ofUsage.Declare(problem.Kind{Code: "usage.levels_held", Severity: problem.Ticket, Money: true,
		Title: "A removed meter's levels aren't billed"})
	SameKey = ofUsage.Declare(problem.Kind{Code: "usage.same_key", Severity: problem.Ticket, Money: true,
		Title: "A key has levels under two sets of dimensions"})
	strayCustomers = ofUsage.Declare(problem.Kind{Code: "usage.unknown_lane", Severity: problem.Ticket,
		Title: "Rows of weir.customers name an unknown lane"})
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
		Title: "A meter's levels have ended, and are no longer billed"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.future", Severity: problem.Ticket,
		Title: "Usage is dated in the future"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.max_series", Severity: problem.Warning,
		Title: "A tenant has too many combinations of dimensions"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.negative_level", Severity: problem.Warning,
		Title: "A level is negative"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_expiry", Severity: problem.Ticket,
		Title: "A meter with regular readings has no expire_after"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_key", Severity: problem.Ticket,
		Title: "Usage of a unique meter has no key"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.no_readings", Severity: problem.Ticket,
		Title: "A meter's readings have stopped"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.old_level", Severity: problem.Warning,
		Title: "Levels were too old to bill in full"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.planned", Severity: problem.Note,
		Title: "Usage is dated at a tenant's next renewal"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.silent", Severity: problem.Ticket,
		Title: "A meter no longer gets usage"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.stopped_readings", Severity: problem.Ticket,
		Title: "A level is still billed after its readings stopped"})
	_ = ofUsage.Declare(problem.Kind{Code: "usage.time_zone", Severity: problem.Ticket,
		Title: "Rows seem to have a wrong time zone"})
)

// The problems of thresholds.
var (
	thresholdMeter = ofThresholds.Declare(problem.Kind{Code: "thresholds.unknown_meter", Severity: problem.Ticket,
		Title: "Thresholds name an unknown meter"})
	thresholdBills = ofThresholds.Declare(problem.Kind{Code: "thresholds.billing_lane", Severity: problem.Ticket,
		Title: "Thresholds name a lane that takes only usage"})
	thresholdLane = ofThresholds.Declare(problem.Kind{Code: "thresholds.unknown_lane", Severity: problem.Ticket,
		Title: "Thresholds name an unknown lane"})
	thresholdRefused = ofThresholds.Declare(problem.Kind{Code: "thresholds.refused", Severity: problem.Ticket,
		Title: "The database refuses the messages of thresholds"})
	thresholdsOverdue = ofThresholds.Declare(problem.Kind{Code: "thresholds.overdue", Severity: problem.Ticket,
		Title: "Usage isn't compared with its thresholds"})
)

// Why usage is held, with the title, the cause and the fix. Each is named after its value of weir.windows.held.
var (
	heldUnknownMeter = declareHold("held.unknown_meter", "No meter of that name is configured",
		"If the name is right, add the meter to `usage.meters` and restart the relays, which then bill this usage. "+
			"If the name is a typo, see docs/billing/usage.md#fix-a-mistyped-meter. To give the usage up, run "+
			"`weir usage write-off`.", writeOffHeld)
	_ = declareHold("held.invalid", "Rows have a missing or invalid value",
		"Find the rows of your attached table that lack a tenant, a meter, a time or a valid value. Insert corrected "+
			"copies of only those rows, unless somebody has done so. Then give up the invalid rows with "+
			"`weir usage write-off --held invalid`.", writeOffHeld)
	_ = waivable("held.no_meter", "The meter's settings were deleted",
		"Restart a relay that has the meter in `usage.meters`, so that it stores the settings again.")
	HeldNoCustomer = waivable("held.no_customer", "The tenant has no customer in the meter's lane",
		"Tell weir which customer pays for the tenant. If you have set `usage.customers_query` or "+
			"`usage.customers_from`, add the tenant to the table that the setting reads. Otherwise insert the tenant "+
			"into `weir.customers`, with the meter's lane as `exporter`.", unbilled.SetCustomer)
	_ = declareHold("held.max_series", "Too many combinations of dimensions",
		"Stripe takes at most 100 combinations for a customer and meter. So give the meter fewer `dimensions`, "+billWrittenOff+" "+
			"If your provider takes more combinations, raise the meter's `max_series` instead.", writeOffHeld)
	_ = declareHold("held.late_edge", "Counted usage can't be split at a billing period's boundary",
		"If the boundary is wrong, correct the tenant's rows in `weir.edges`, the table of its billing periods. "+
			"Otherwise "+billWrittenOff, writeOffHeld)
	_ = declareHold("held.mixed_dimensions", "The meter's dimensions changed within one billing period",
		"If somebody has deleted the period's boundary from `weir.edges`, insert that row again. Otherwise "+
			billWrittenOff, writeOffHeld)
	_ = waivable("held.too_many_digits", "The value has more than 15 digits",
		"The provider takes at most 15 digits. If the value is wrong, take it back with a correction, unless somebody "+
			"has done so. If it is right, record this meter's usage in a larger unit.")
	_ = declareHold("held.tenant_key_invalid", "The tenant's name has invisible characters",
		"Correct the `tenant_key` that your application records. "+recordWrittenOff, writeOffHeld)
	_ = declareHold("held.item_locked", "An open transaction blocks the outbox row for this usage",
		"Commit or roll back that transaction, which `weir usage status` names. weir then sends the usage.")
	_ = declareHold("held.item_refused", "The database refuses the outbox row for this usage",
		"Read the database's error in `weir usage status`. Then remove or correct the constraint or trigger that it "+
			"names, or grant the missing privilege.")
	_ = declareHold("held.window_locked", "This usage's row in weir.windows is locked or can't be written",
		"The relay's log names the cause. If that is a transaction, end it. If it is a constraint or trigger, correct it.")
	_ = declareHold("held.item_exists", "The outbox already has an item for this usage",
		"This happens after one of weir's tables was restored, so the usage may be billed already. Compare the counted "+
			"usage with the existing item in `weir explain TENANT`. Run `weir usage write-off`, and then bill by hand "+
			"only what the item lacks, unless somebody has done so.", writeOffHeld)
	HeldTwoWays = declareHold("held.two_ways", "The same events seem to be recorded in two ways",
		mendTwoWays, sameEvents, differentEvents)
	_ = declareHold("held.reported_before", "Another job may already have reported the table's earlier rows",
		mendReportedBefore, writeOffHeld)
	heldMeterQuestion = declareHold("held.meter_question", "The meter's settings would bill it wrongly",
		"Run `weir status`, which says what is wrong with the meter's settings, and how to correct them.")
	_ = declareHold("held.future", "A maximum, a unique key or a level is dated in the future",
		mendFuture, writeOffHeld)
	_ = declareHold("held.tenant_shared", "Another database has the tenant too",
		"Move the tenant with `weir usage move` to the database that your application now writes its usage to. `weir "+
			"doctor` names both databases.")
	_ = declareHold("held.tenant_moved", "The tenant has moved to another database, but this usage hasn't",
		"Run `weir usage move` for the tenant again, to move this usage too. `weir doctor` names the tenant.")
	_ = declareHold("held.tenant_unchecked", "The tenant is new, and weir has yet to check whether other databases have it",
		mendUnchecked)
	_ = declareHold("held.name_unchecked", "The database is new, and weir has yet to check that its name is unique",
		mendUnchecked)
	_ = declareHold("held.same_name", "Another database has the same name",
		"Two databases with one name would send the same identifiers, and the provider would ignore some usage as "+
			"repeats. Rename one of them with `weir usage shard`. `weir doctor` prints the whole command.")
	heldOther = waivable("held.*", "Counted usage can't be sent",
		"Run `weir usage status` to see why.")
)

// The write-off comes first. After it, weir can't send the usage too, and a second write-off finds nothing to bill.
const (
	billWrittenOff   = "run `weir usage write-off`, and then bill by hand only what that command has written off."
	recordWrittenOff = "Run `weir usage write-off`, and then record again only what that command has written off, with " +
		"correct values and new event ids. Leave out the events that the application has already recorded again."
)

const mendUnchecked = "A relay usually does this check by itself. If the usage stays held, start a relay for the first " +
	"database under `databases` in the settings, and make sure that it can reach all the other databases."

const mendFuture = "If the date is right, do nothing: weir sends the usage when that time comes. Otherwise fix the " +
	"application's clock, and give the usage up with `weir usage write-off`. Add --tenant if other tenants' dates are " +
	"right. For a maximum in the current billing period, run `weir usage correct` instead, with the row's time from " +
	"weir.usage. After either command, record the present values or keys again."

const mendReportedBefore = "The setting `since` bills rows that were in your table before weir followed it, and the " +
	"provider's sums can't show whether they are billed already. If no other job has reported them, give the meter " +
	"`shadow: false` and restart the relays, which then bill the rows. If another job has, stop that job, and run `weir " +
	"usage write-off`. weir then bills only new usage, and of a maximum or unique count only what exceeds the amount " +
	"written off."

const mendTwoWays = "The meter gets matching events from two of these: weir.outbox, weir.usage and a followed table. If " +
	"they are the same events, stop one of the two ways, and then run `weir usage settle --why two_ways --meter METER " +
	"--events same`. weir then drops the duplicates, and takes back those that it has sent. If they are different " +
	"events, run `weir usage settle --why two_ways --meter METER --events different`. weir then bills both, and doesn't " +
	"ask again for this meter."
