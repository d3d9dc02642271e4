package admin

import (
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// heldReasons are the reasons for which usage is held.
var heldReasons = []Reason{
	{Code: "unknown_meter", Words: "No meter of that name", Mend: "If the name is right, add the meter to `usage.meters` and restart the relays: the rows are kept. For a mistyped sum or count that nobody has recorded again, add it with all of the right meter's settings, and with that meter's `event`, which is its name by default. Otherwise correct the producer. " + recordWrittenOff},
	{Code: "invalid", Words: "A value is missing or out of range", Mend: "Insert only the invalid rows of the attached table again as they should be, unless somebody has done so. Then run `weir usage write-off --held invalid`."},
	{Code: "no_meter", Words: "The meter's settings were deleted", Mend: "Restart a relay that has the meter."},
	{Code: "no_customer", Words: "The tenant has no customer in the meter's lane", Mend: "Give the tenant a row in what `usage.customers_query` or `usage.customers_from` reads. Without those settings, insert it into `weir.customers`, with the meter's lane as `exporter`."},
	{Code: "max_series", Words: "Too many combinations of dimensions", Mend: "Stripe takes 100 for a customer and meter: use fewer dimensions, " + billWrittenOff + " For other providers, raise `max_series`."},
	{Code: "late_edge", Words: "A billing period ends within counted usage", Mend: "Correct the tenant's rows in `weir.edges`, or " + billWrittenOff},
	{Code: "mixed_dimensions", Words: "One period was counted with two lists of dimensions", Mend: "Insert the deleted row of `weir.edges` again, or " + billWrittenOff},
	{Code: "too_many_digits", Words: "The value has more than 15 digits", Mend: "Take a wrong value back with a correction, unless somebody has done so, or record the meter in a larger unit."},
	{Code: "tenant_key_invalid", Words: "The tenant has characters that can't be seen", Mend: "Correct the producer. " + recordWrittenOff},
	{Code: "item_locked", Words: "An open transaction has written the window's item", Mend: "End it: `weir usage status` names it."},
	{Code: "item_refused", Words: "The database refuses the window's item", Mend: "Remove or correct the constraint or trigger, or give the grant: `weir usage status` names it."},
	{Code: "window_locked", Words: "The window is locked or can't be written", Mend: "The relay's log names the transaction, constraint or trigger: end or correct it."},
	{Code: "item_exists", Words: "The outbox has the window's item already", Mend: "A table was restored: compare the window with its item in `weir explain TENANT`, run `weir usage write-off`, and then bill by hand only what the item lacks, unless somebody has done so."},
	{Code: "two_ways", Words: "The same events seem to be recorded in two of weir.outbox, weir.usage and a followed table", Mend: mendTwoWays},
	{Code: "reported_before", Words: "Another job may have reported the rows that `since` bills, and the provider's sums can't show that", Mend: mendReportedBefore},
	{Code: "meter_question", Words: "The meter's settings would bill it wrongly", Mend: "Answer the question about the meter in `weir status`."},
	{Code: "future", Words: "A peak or a level is dated in the future", Mend: mendFuture},
	{Code: "tenant_shared", Words: "Another database has the tenant too", Mend: "Run `weir usage move` to the database that takes the tenant's writes. `weir doctor` names both."},
	{Code: "tenant_moved", Words: "The tenant has moved, and this usage hasn't", Mend: "Repeat `weir usage move`. `weir doctor` names the tenant."},
	{Code: "tenant_unchecked", Words: "The tenant is new, and the databases aren't compared yet", Mend: mendUnchecked},
	{Code: "name_unchecked", Words: "The database is new to the list, and isn't compared yet", Mend: mendUnchecked},
	{Code: "same_name", Words: "Another database has the same name", Mend: "Give one its own name with `weir usage shard`; `weir doctor` has the whole command."},
}

// heldWithOwnRemedy are the reasons whose fix already has a write-off, and those for which it is no remedy.
var heldWithOwnRemedy = []string{
	"unknown_meter", "invalid", "max_series", "late_edge", "mixed_dimensions", "tenant_key_invalid", "item_exists",
	"item_locked", "item_refused", "window_locked", "two_ways", "reported_before", "meter_question", "future",
	"tenant_shared", "tenant_moved", "tenant_unchecked", "name_unchecked", "same_name",
}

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

// ForMeter returns the reason with commands that name the meter.
func (r Reason) ForMeter(meter string) Reason {
	r.Mend = strings.ReplaceAll(r.Mend, "--meter METER", "--meter "+sanitize.Argument(meter))
	return r
}

// InLane returns the reason for a tenant whose row names the given lane instead of its meter's. "" changes nothing.
func (r Reason) InLane(lane string) Reason {
	if lane != "" {
		r.Words = "The tenant's row in weir.customers names the lane " + lane + ", and the meter has another"
		r.Mend = "Add a row whose `exporter` is the meter's `lane`, or correct the one that is wrong."
	}
	return r
}

// HeldFor explains a reason for which usage is held. Details may follow its code.
func HeldFor(reason string) Reason {
	for _, r := range heldReasons {
		if strings.HasPrefix(reason, r.Code) {
			r.Mend = strings.ReplaceAll(r.Mend, "`weir usage write-off`", writeOffCommand(reason))
			return r
		}
	}
	return Reason{Code: reason, Words: "Its windows emit nothing", Mend: "See `weir usage status`."}
}

// writeOffCommand returns the command that previews the write-off of what is held for a reason.
func writeOffCommand(reason string) string {
	return "`weir usage write-off --held " + sanitize.Argument(reason) + "`"
}
