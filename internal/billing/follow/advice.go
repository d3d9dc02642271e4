package follow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// cause says what has happened to some rows, and what to do about it.
type cause struct {
	what   string // a clause, in which DETAIL stands for Waiting.Detail
	advice string // sentences; "" for those of the reason
}

// reason explains a reason for which a table's usage isn't billed.
type reason struct {
	needsRepair bool // the usage can't be billed as it is
	general     cause
	causes      map[string]cause
}

// An operator may settle usage, but may neither apply settings nor write the application's tables. So the advice says
// who can.
const (
	ownerMigrates = "Have the tables' owner run `weir migrate up`."
	thenMissed    = " That restores the triggers. `weir queue` then shows the usage that they missed, as far as weir can find it."
	billsSaved    = " weir then bills the affected rows, of which it has saved copies."
)

// reasons has the advice for each kind, by its code.
var reasons = map[string]reason{
	oldEvents.Code:   oldEventsReason,
	largeEvents.Code: largeEventsReason,
	Unrecorded.Code: {
		needsRepair: true,
		general:     cause{advice: ownerMigrates + thenMissed},
		causes: map[string]cause{
			"triggers_disabled":      {what: "weir's triggers on DETAIL are disabled"},
			"triggers_were_disabled": {what: "weir's triggers on DETAIL were disabled for a time"},
			"triggers_missing":       {what: "DETAIL lacks weir's triggers"},
			"table_gone": {
				what: "there is no table DETAIL any more",
				advice: "If the table was renamed, correct `table` in usage.tables. Otherwise remove the table's entry " +
					"there. " + ownerMigrates,
			},
			"rows_unread": {what: "weir hasn't read the existing rows of DETAIL", advice: ownerMigrates},
			"read_failed": {
				what: "`weir migrate up` has failed to read the existing rows of DETAIL",
				advice: ownerMigrates + " Correct what its error names, and run it again. The existing rows aren't billed " +
					"until it succeeds.",
			},
			heldBack: {
				what: "weir can't read the existing rows of DETAIL while the meter's SQL fails for a saved row",
				advice: "First correct that row or the SQL, or dismiss the row, as described in the " +
					"problem " + Unreadable.Code + ". `SELECT data FROM weir.waiting_usage WHERE reason = 'unreadable'` " +
					"shows the saved rows. " + ownerMigrates,
			},
			"not_applied": {
				what:   "the setting DETAIL hasn't been applied to the database",
				advice: ownerMigrates + " Events from before that run are billed only if the meter has a `since`.",
			},
		},
	},
	Unreadable.Code: {
		needsRepair: true,
		general: cause{
			what:   "the table's SQL in usage.tables has failed",
			advice: "Correct that SQL, or have the application correct the rows. " + ownerMigrates + billsSaved,
		},
		causes: map[string]cause{
			"no_price": {
				what: "counters have changed, but the subquery in the meter's `value` finds no price or other value for them",
				advice: "Add the missing row to the table that the subquery reads. If the usage is free, give it a price of " +
					"0. A relay then bills the saved rows.",
			},
			"column_gone": {
				what:   "the table's SQL in usage.tables names a column that is gone: DETAIL",
				advice: "Correct the column's name in usage.tables. " + ownerMigrates + billsSaved,
			},
		},
	},
	lockedRows.Code: {
		needsRepair: true,
		general: cause{
			what: "a table that the meter's SQL reads was locked when the rows were written, or a relay was changing their " +
				"usage just then",
			advice: "weir has saved the rows. Check that a relay is running: it bills them once the lock is released.",
		},
	},
	invalidRows.Code: {
		needsRepair: true,
		general:     cause{advice: "Have the application correct the rows, and weir then bills them."},
		causes: map[string]cause{
			"no_tenant": {what: "rows lack a tenant"},
			"no_parent": {
				what: "rows lack a tenant: the query in the setting `tenant` finds none for them",
				advice: "Have the application correct the rows, and weir then bills them. If you instead add the rows that " +
					"the query in `tenant` looks for, have the tables' owner run `weir migrate up`.",
			},
			"long_tenant":    {what: "rows have a tenant of more than 255 bytes"},
			"bad_value":      {what: "rows have a value that isn't a number, or has 30 digits or more"},
			"no_time":        {what: "rows have no time"},
			"bad_time":       {what: "rows have a time outside the years 2000 to 2199"},
			"bad_key":        {what: "rows have a `key` that is NULL or longer than 255 bytes"},
			"bad_dimensions": {what: "rows have dimensions that aren't a JSON object, or are longer than 800 bytes"},
		},
	},
	unknownAmount.Code: {
		needsRepair: true,
		general: cause{
			what: "weir can't work out what is owed",
			advice: "Compare each tenant's rows with the usage that `weir explain TENANT` shows. If they differ, and " +
				"nobody has corrected that yet, either correct the bill by hand at the provider, or have the application " +
				"insert the difference into weir.usage. Then dismiss this notice.",
		},
		causes: map[string]cause{
			"counter_gap": {what: "the table had no triggers for a time, so weir doesn't know how much its counters rose " +
				"meanwhile"},
			"long_ended": {what: "rows were changed more than 90 days after the time in their `until`"},
			"wider_filter": {what: "the settings `where` and `since` have changed, and weir can't tell which older rows it " +
				"has billed"},
		},
	},
	missedRows.Code: {
		general: cause{
			what:   "the quantities in its rows differ from the usage that weir's triggers have recorded",
			advice: "Bill the difference, unless it was billed in another way.",
		},
		causes: map[string]cause{
			"late_price": {what: "rows were written before the price (or other value) that their meter looks up existed"},
			"earlier_settings": {what: "rows that the current settings would bill were written under earlier settings, which " +
				"billed nothing for them"},
			"earlier_unit": {
				what: "earlier settings billed rows at least five times as much as the current settings would, as when a " +
					"column's unit has changed",
				advice: "If the earlier amounts were too high, bill this difference: it is negative, so it refunds the " +
					"excess. If they were right, and the price has really fallen that far, dismiss it.",
			},
			"moved_column": {
				what: "the application seems to have written the quantity to a new column before the meter's `value` read " +
					"that column",
				advice: "If the quantity has moved to a new column, bill this difference, which charges what the earlier " +
					"settings missed. If the difference only comes from a new price, dismiss it.",
			},
			"reinserted": {
				what: "rows were deleted, inserted again with another value or tenant, and billed both times",
				advice: "If the new rows replace the deleted ones, bill this difference, which refunds the first charge. If " +
					"both charges are for real usage, dismiss it.",
			},
			"maybe_repeated": {
				what: "one transaction billed rows a second time, but by the current settings those rows are worth only one " +
					"of the two charges",
				advice: "If the rows were deleted and inserted again, bill the difference, which refunds the second charge. " +
					"If their usage has really doubled, and the price has fallen since, dismiss it.",
			},
			"admitted": {
				what: "rows that are billed by their duration now match `where` after a change in another table, as when " +
					"an account leaves the free plan",
				advice: "If you bill this usage, the rows are charged from when weir noticed the change, and the time before " +
					"that stays free. If the rows should stay free from now on too, dismiss it.",
			},
		},
	},
	beforeUpgrade.Code: {
		general: cause{
			what: "rows that were written before weir was upgraded to compare tables daily differ from what was billed " +
				"for them",
			advice: "If somebody has already billed or refunded the difference by hand, dismiss it. Otherwise bill it.",
		},
	},
	resizedRows.Code: {
		general: cause{
			what: "rows that are billed by their duration now have a different size (the meter's `value`) than weir is " +
				"billing, as when a row that `value` looks up has changed",
			advice: "If you bill this change, the new size is charged from when weir noticed it, and the old size before " +
				"that. To keep charging the old size, dismiss the change.",
		},
	},
	loadedRows.Code: {
		general: cause{
			what:   "rows were inserted the way a restore from a dump inserts them, so they may be copies of billed rows",
			advice: "If the rows are copies of rows that are already billed, dismiss this usage. If they are new, bill it.",
		},
		causes: map[string]cause{
			"returned": {
				what: "new rows have the same primary key and time as rows that are already billed, but a different tenant",
				advice: "If you bill this usage, the new tenant is charged too, and the first tenant gets no refund. If the " +
					"rows were only restored, dismiss it.",
			},
			"returned_counter": {
				what: "billed counters were deleted, and inserted again with at least half of their value",
				advice: "If the counters were only restored, dismiss this usage. If you bill it, their whole value is " +
					"charged again. If the application resets counters by deleting them, set `rows` to `restarting_counters`.",
			},
		},
	},
	reinsertedRows.Code: {
		general: cause{
			what: "new rows have the tenant and time of billed rows that were deleted",
			advice: "weir can't tell whether the new rows are more usage or corrections, so set `reinserted` in the table's " +
				"entry of usage.tables. If each row is further usage, as in a work queue, set `reinserted: adds`, which " +
				"bills this amount. If rows are deleted and inserted to update, recompute or restore them, set `reinserted: " +
				"replaces`, which doesn't bill it. " + ownerMigrates + " That applies your choice to all the usage that has " +
				"waited.",
		},
	},
	oldRows.Code: {
		general: cause{advice: "If a data migration wrote these rows, dismiss this usage. If it is real usage that came " +
			"late, bill it."},
		causes: map[string]cause{
			"before_setup": {what: "new rows are dated before weir began to bill the table"},
			"backfill":     {what: "1,000 or more old events were written in a burst"},
			"rescaled": {
				what: "the quantities of 20 or more rows changed more than fivefold at about the same time",
				advice: "If the column's unit has changed, correct the meter's `value` in usage.tables, run `weir migrate " +
					"up`, and dismiss this usage. Bill it only if the usage has really changed. For 90 days, weir then bills " +
					"changes of that size without asking.",
			},
		},
	},
	loweredRows.Code: {
		general: cause{
			what: "the quantities of old events were lowered in a burst of 1,000 or more writes, and weir has refunded the " +
				"difference",
			advice: "If the refunds are right, dismiss this usage, and the tenants keep them. If a data migration lowered " +
				"the quantities, bill this usage, which charges the refunded amount again. To decide for one tenant only, " +
				"add `--tenant`.",
		},
		causes: map[string]cause{
			"rescaled": {
				what: "the quantities of 20 or more rows fell to less than a fifth at about the same time, and weir has " +
					"refunded the difference",
				advice: "If the usage has really fallen, dismiss this usage. The tenants then keep the refunds, and for 90 " +
					"days weir refunds falls of that size without asking. If only the column's unit has changed, correct the " +
					"meter's `value` in usage.tables, and run `weir migrate up`. Then bill this usage, which charges the " +
					"refunded amount again. To decide for one tenant only, add `--tenant`.",
			},
		},
	},
	resetCounters.Code: {
		general: cause{
			what:   "counters changed in a way that may be a reset, and an older release of weir didn't record the details",
			advice: "Look at the row, and bill the amount only if the tenant's usage has really changed by it.",
		},
		causes: map[string]cause{
			"fell_to_zero": {
				what: "counters fell to almost 0",
				advice: "If the fall is a correction, bill it, which refunds the tenant. If the application has reset the " +
					"counters, dismiss it. The value that they had right after the reset then stays unbilled. To avoid this " +
					"question in future, set `day` or `period_start`, or set `rows` to `restarting_counters` or " +
					"`lifetime_counters`.",
			},
			"left_filter": {
				what: "counters no longer match `where`",
				advice: "If you bill this change, weir refunds all the usage of those counters. If the tenants still owe " +
					"that usage, dismiss the change.",
			},
			"entered_filter": {
				what: "counters began to match `where` when they already had a value",
				advice: "If you bill this usage, that whole value is charged. If the value was free or is already billed, " +
					"dismiss it.",
			},
			"small_fall": {
				what: "counters with `rows: restarting_counters` fell by less than half, which may not be a restart",
				advice: "If the counters did restart from 0, bill this usage, which charges their new value. If the fall was " +
					"a correction, dismiss it.",
			},
			"first_value": {
				what: "counters got their first value after the settings had changed",
				advice: "If that value is new usage, bill it. If a migration copied it from a column that is already billed, " +
					"dismiss it.",
			},
			"period_changed": {
				what: "counters rose while their period was changed, and the new period doesn't follow the old one",
				advice: "If the counters restarted from 0 in the new period, bill this usage. If only the period's dates " +
					"were corrected, dismiss it.",
			},
			"many_fell": {
				what: "many counters fell at once",
				advice: "If a reset or a data migration lowered the counters, dismiss this change. If the amounts are right, " +
					"bill it.",
			},
		},
	},
	untracedRows.Code: {
		general: cause{
			what: "events have changed, and weir has no record of who was billed how much for them",
			advice: "The amount assumes that the events were first billed with the current settings, and to their current " +
				"tenants. Bill it if that is true. Otherwise dismiss it, and correct the bill by hand.",
		},
		causes: map[string]cause{
			"returned": {
				what: "counters were deleted, and inserted again for the same period with less than half their value",
				advice: "Both the old and the new values are billed now. If the new values replace the old ones, bill this " +
					"change, which refunds the old values. If the counters restarted from 0, dismiss it.",
			},
			"untraced_fall": {
				what: "counters fell, and weir can't tell in which billing period that usage was billed",
				advice: "If you bill this change, weir refunds the amount by which the counters fell. If you refund that by " +
					"hand, or no refund is due, dismiss it.",
			},
			"too_old": {what: "events were changed after more than 90 days, and weir no longer knows how much was " +
				"billed for them"},
			"earlier_settings": {what: "events that were billed under earlier settings have changed, and weir doesn't know " +
				"how much was billed for them"},
		},
	},
	stoppedRows.Code: {
		needsRepair: true,
		general: cause{
			what:   "new rows have no quantity",
			advice: "Correct the meter's `value` in usage.tables. weir then asks you whether to bill these rows.",
		},
	},
	changedLevel.Code: {
		general: cause{
			what: "a row with a level (such as a number of seats) was changed after weir had recorded that level",
			advice: "If you bill this change, the new value is the level from the time of the change on. If the change only " +
				"corrected a past value, dismiss it.",
		},
	},
}

// overdue explains the reasons that a relay deals with.
var overdue = reason{
	general: cause{
		what: "changes to its rows have waited over 90 minutes for a relay to process them",
		advice: "Check that a relay is running. If `weir queue` lists other unbilled usage of this table, decide about that " +
			"first, since these changes may be waiting for it.",
	},
}

func (b Backlog) kind() *problem.Kind {
	switch b.Reason {
	case forgotten:
		return oldEvents
	case MaxValue:
		return largeEvents
	}
	return problem.Lookup("tables." + b.Reason)
}

// settleCommand returns the command that previews the bill of the backlog.
func (b Backlog) settleCommand() string {
	if b.Source == "" {
		return "weir usage settle --why " + sanitize.Argument(b.Reason)
	}
	return "weir usage settle --table " + sanitize.Argument(b.Source) + " --why " + sanitize.Argument(b.Reason)
}

func (b Backlog) reason() reason {
	if r, known := reasons[b.kind().Code]; known {
		return r
	}
	return overdue
}

// Billable reports whether Settle can bill the backlog.
func (b Backlog) Billable() bool { return !b.reason().needsRepair }

// AwaitsRepair reports whether the rows are in order as far as weir knows, and are billed once their SQL works.
func (b Backlog) AwaitsRepair() bool { return b.Reason == "unreadable" || b.Reason == "locked" }

// Why names each cause that has occurred, with an example row.
func (b Backlog) Why() string {
	r := b.reason()
	var clauses []string
	for _, part := range b.ByCause() {
		var details []string
		var example string
		for _, w := range part.Waiting {
			if w.Detail != "" && !slices.Contains(details, w.Detail) {
				details = append(details, w.Detail)
			}
			if w.Example != "" {
				example = fmt.Sprintf(" (see row `%s`, where weir noticed this at %s)", w.Example, units.Time(*w.ExampleAt))
			}
		}
		what := cmp.Or(r.causes[part.Waiting[0].Cause].what, r.general.what, part.Waiting[0].Cause)
		if len(details) > 0 && !strings.Contains(what, "DETAIL") {
			what += ": DETAIL"
		}
		clauses = append(clauses, strings.Replace(what, "DETAIL", strings.Join(details, ", "), 1)+example)
	}
	if !b.SetAside() {
		return strings.Join(clauses, ", and ") + ", so usage may be unbilled"
	}
	if b.Source == "" {
		return "Usage is unbilled, because " + strings.Join(clauses, ", and ")
	}
	return "Usage of the table " + b.Source + " is unbilled, because " + strings.Join(clauses, ", and ")
}

// Advice says how to repair the causes, or how to decide about them.
func (b Backlog) Advice() string {
	r := b.reason()
	var all []string
	for _, part := range b.ByCause() {
		advice := cmp.Or(part.Waiting[0].doubt, r.causes[part.Waiting[0].Cause].advice, r.general.advice)
		if !slices.Contains(all, advice) {
			all = append(all, advice)
		}
	}
	return strings.Join(all, " ")
}

// Loss says what dismissing the backlog gives up. It continues a sentence such as "Dismissing".
func (b Backlog) Loss() string {
	if b.Reason == "unknown" {
		return "removes this notice, and weir will never bill the difference"
	}
	if b.Reason == stopped {
		return "ends the warning: rows without a quantity stay unbilled, and weir warns again only if a much larger share of " +
			"new rows has none"
	}
	usage := b.Usage()
	var rows int64
	fate := "credited"
	for _, sum := range usage {
		rows = max(rows, sum.Rows) // each meter has its own copy of a row
		if sum.Quantity.Unknown || !sum.Quantity.Amount.IsZero() {
			fate = "billed"
		}
	}
	if b.Reason == MaxValue || b.Reason == forgotten {
		return fmt.Sprintf("gives up %s for good: %s will never be %s", units.Plural(rows, "event"), usage.Words(), fate)
	}
	loss := fmt.Sprintf("gives up the unbilled usage of %s for good, without changing your table: %s will never be %s",
		units.Plural(rows, "row"), usage.Words(), fate)
	if slices.ContainsFunc(b.Waiting, func(w Waiting) bool { return w.Cause == "admitted" }) {
		loss += ", and the running rows that now match the setting `where` stay free from now on too"
	}
	return loss
}

func (b Backlog) fix() string {
	if !b.SetAside() || b.Waiting[0].Cause == "column_gone" {
		return b.Advice()
	}
	command := b.settleCommand()
	if b.Cause != "" {
		command += " --cause " + sanitize.Argument(b.Cause)
	}
	if b.Reason == reinserted {
		return fmt.Sprintf("%s To decide only about these rows, run `%s`, and add `--dismiss` if they replace the deleted rows.",
			b.Advice(), command)
	}
	if b.Billable() {
		return fmt.Sprintf("%s `%s` previews the bill, and bills the usage only after you confirm. Adding `--dismiss` %s.",
			b.Advice(), command, b.Loss())
	}
	return fmt.Sprintf("%s Dismiss this only if nothing more is owed: `%s --dismiss` %s.", b.Advice(), command, b.Loss())
}

// Problem returns the backlog as a problem. Its amount is that of the first meter, for all tenants.
func (b Backlog) Problem() problem.Case {
	if b.OnlyFree() {
		return b.freeProblem()
	}
	if len(b.Events) > 0 {
		return b.largeEventsProblem()
	}
	usage := b.Usage()
	var fixes []string
	for _, part := range b.Decisions() {
		if part.Cause != "" {
			fixes = append(fixes, "For the cause `"+part.Cause+"`:")
		}
		fixes = append(fixes, part.fix())
	}
	p := b.kind().New(strings.Join(fixes, " "), "%s. That is %s.", b.Why(), usage.Whose())
	p.Subject = problem.Subject{Meter: usage[0].Meter, Tenant: usage[0].Shares[0].Tenant}
	p.Amount = usage[0].Quantity.Net()
	for _, part := range b.Decisions() {
		d := problem.Decision{Args: problem.Args{"table": b.Source, "why": b.Reason, "cause": part.Cause}}
		if part.Cause != "" {
			d.Text = sanitize.Line("The cause `" + part.Cause + "`: " + part.Usage().Whose())
		}
		p.Offer(d)
	}
	p.Since = b.since()
	return p
}

// since returns when the oldest of the rows was set aside, or nil.
func (b Backlog) since() (oldest *time.Time) {
	for _, w := range b.Waiting {
		if w.Since != nil && (oldest == nil || w.Since.Before(*oldest)) {
			oldest = w.Since
		}
	}
	return oldest
}

// freeProblem returns the problem of rows that nobody pays for. It needs a person only if the meter's SQL fails, which
// may hit a payer next, and keeps the table from being compared.
func (b Backlog) freeProblem() problem.Case {
	const format = "%s. All these rows belong to tenants who don't pay, so nothing is owed."
	if b.AwaitsRepair() {
		p := b.kind().New(b.Advice(), format, b.Why())
		p.Unbilled = false
		return p
	}
	command := b.settleCommand()
	return b.kind().New("No action is needed. `"+command+" --dismiss` removes this note.", format, b.Why()).As(problem.Note)
}
