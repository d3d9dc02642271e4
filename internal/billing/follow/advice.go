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
	ownerMigrates = "Have the tables' owner run `weir migrate up`, as at a deployment."
	thenMissed    = " That restores the triggers. `weir queue` then shows what they have missed, as far as weir can tell."
	billsSaved    = " That bills the rows, which weir has saved."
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
				what:   "there is no table DETAIL any more",
				advice: "If it was renamed, correct `table` in usage.tables; otherwise remove its entry. " + ownerMigrates,
			},
			"rows_unread": {what: "weir hasn't read the existing rows of DETAIL", advice: ownerMigrates},
			"read_failed": {
				what: "`weir migrate up` has failed to read the existing rows of DETAIL",
				advice: ownerMigrates + " It says what to correct, and must then run again. " +
					"Until it succeeds, the existing rows wait unbilled.",
			},
			heldBack: {
				what: "weir can't read the existing rows of DETAIL while the meter's SQL fails for a saved row",
				advice: "Correct that row or the SQL, or dismiss the row: see the problem " + Unreadable.Code + ". " +
					"`SELECT data FROM weir.waiting_usage WHERE reason = 'unreadable'` shows the saved rows. " + ownerMigrates,
			},
			"not_applied": {
				what:   "the database lacks DETAIL",
				advice: ownerMigrates + " Events from before then are billed only if the meter has a `since`.",
			},
		},
	},
	Unreadable.Code: {
		needsRepair: true,
		general: cause{
			what:   "its SQL in usage.tables has failed",
			advice: "Correct that SQL, or have the application correct the rows. " + ownerMigrates + billsSaved,
		},
		causes: map[string]cause{
			"no_price": {
				what:   "counters have changed while the lookup in their `value` finds nothing",
				advice: "Add the price or other value that it looks up, with 0 for what is free. A relay then bills the saved rows.",
			},
			"column_gone": {
				what:   "its SQL in usage.tables names a column that is gone: DETAIL",
				advice: "Correct the column's name in usage.tables. " + ownerMigrates + billsSaved,
			},
		},
	},
	lockedRows.Code: {
		needsRepair: true,
		general: cause{
			what:   "a table that its SQL reads was locked, or a write met a change by a relay",
			advice: "Once that lock has ended, a running relay bills the saved rows.",
		},
	},
	invalidRows.Code: {
		needsRepair: true,
		general:     cause{advice: "Have the application correct the rows, which bills them."},
		causes: map[string]cause{
			"no_tenant": {what: "rows lack a tenant"},
			"no_parent": {
				what: "rows lack a tenant, as the query in `tenant` finds none",
				advice: "Have the application correct the rows, which bills them. If it adds their parents instead, " +
					"have the tables' owner run `weir migrate up`.",
			},
			"long_tenant":    {what: "rows have a tenant of more than 255 bytes"},
			"bad_value":      {what: "rows have a value that is no number, or has 30 digits or more"},
			"no_time":        {what: "rows have no time"},
			"bad_time":       {what: "rows have a time outside the years 2000 to 2199"},
			"bad_key":        {what: "rows have a `key` that is NULL or longer than 255 bytes"},
			"bad_dimensions": {what: "the dimensions of rows are no JSON object of up to 800 bytes"},
		},
	},
	unknownAmount.Code: {
		needsRepair: true,
		general: cause{
			what: "weir can't work out what is owed",
			advice: "Compare the table with `weir explain TENANT`. Unless somebody has settled the difference, either bill it by " +
				"hand at the provider, or have the application insert it into weir.usage. Then dismiss this.",
		},
		causes: map[string]cause{
			"counter_gap":  {what: "its counters had no triggers for a time, and weir doesn't know what they have gained"},
			"long_ended":   {what: "rows were changed more than 90 days after their end"},
			"wider_filter": {what: "`where` and `since` have changed, and weir can't tell which older rows it has billed"},
		},
	},
	missedRows.Code: {
		general: cause{
			what:   "rows differ from what the triggers have recorded",
			advice: "Bill the difference, unless it was billed in another way.",
		},
		causes: map[string]cause{
			"late_price":       {what: "rows were written before the price or other value that they look up"},
			"earlier_settings": {what: "earlier settings have billed nothing for rows that today's settings bill"},
			"earlier_unit": {
				what:   "earlier settings have billed five times or more of what today's give, as after a change of the column's unit",
				advice: "Billing refunds the excess. If the price has really fallen that far, dismiss it.",
			},
			"moved_column": {
				what:   "a quantity seems to have moved to another column before the settings followed",
				advice: "Billing adds what today's settings read beyond the earlier bill. If that is a new price, dismiss it.",
			},
			"reinserted": {
				what:   "rows were deleted, inserted again with another value or tenant, and billed both times",
				advice: "Billing refunds the amount of the first charge. If both are real usage, dismiss it.",
			},
			"maybe_repeated": {
				what: "one transaction has billed rows a second time, and today's settings give them only one of the two amounts",
				advice: "If the rows were deleted and inserted again, bill the difference, which refunds the second charge. " +
					"If their usage has doubled and the price is lower now, dismiss it.",
			},
			"admitted": {
				what:   "running rows have come to match `where` through a lookup, as when an account leaves the free plan",
				advice: "Billing charges them from when weir saw that. If they stay free, dismiss it.",
			},
		},
	},
	beforeUpgrade.Code: {
		general: cause{
			what:   "rows from before weir compared tables differ from what was billed for them",
			advice: "If somebody has settled the difference by hand, dismiss it.",
		},
	},
	resizedRows.Code: {
		general: cause{
			what:   "running rows have another size than the one that is billed, as after a change of their parent",
			advice: "Billing applies the new size from when weir saw it.",
		},
	},
	loadedRows.Code: {
		general: cause{
			what:   "rows were written the way a restore writes them, so they may be copies",
			advice: "Dismiss copies of rows that are billed already, and bill new usage.",
		},
		causes: map[string]cause{
			"returned": {
				what:   "rows have the key and time of billed ones, but their tenant has changed",
				advice: "Their first bill stands, and billing adds a second one. If they were restored, dismiss it.",
			},
			"returned_counter": {
				what: "billed counters were deleted, and inserted again with at least half of their value",
				advice: "If they were restored, dismiss it. Billing charges their whole value once more. If the application " +
					"resets counters by deleting them, set `rows` to `restarting_counters`.",
			},
		},
	},
	reinsertedRows.Code: {
		general: cause{
			what: "new rows have the tenant and time of billed rows that were deleted",
			advice: "Say once what that means, in the table's entry of usage.tables. `reinserted: adds` bills this amount: " +
				"choose it if each row is further usage, as in a queue. `reinserted: replaces` doesn't: choose it if rows " +
				"are saved anew, recomputed or restored. " + ownerMigrates + " That settles all that has waited.",
		},
	},
	oldRows.Code: {
		general: cause{advice: "Dismiss a data migration, and bill real usage that came late."},
		causes: map[string]cause{
			"before_setup": {what: "new rows are dated before weir began to bill the table"},
			"backfill":     {what: "1,000 or more old events were written in a burst"},
			"rescaled": {
				what: "the quantities of 20 or more rows have moved over fivefold together",
				advice: "If their unit has changed, correct the meter's `value` in usage.tables, run `weir migrate up`, and " +
					"dismiss this. Bill it only if the usage has really changed: weir then takes changes of that size for ordinary.",
			},
		},
	},
	loweredRows.Code: {
		general: cause{
			what: "weir has refunded old events that fell during a burst of 1,000 or more writes",
			advice: "If the refunds are real, dismiss this, and they stand. If a data migration has lowered the rows, bill it: " +
				"that charges the refunded amount again. `--tenant` decides for one tenant.",
		},
		causes: map[string]cause{
			"rescaled": {
				what: "weir has refunded 20 or more rows whose quantities fell over fivefold together",
				advice: "If the usage has really fallen, dismiss this: the refunds stand, and weir takes falls of that size for " +
					"ordinary. If the unit has changed, correct the meter's `value` in usage.tables, run `weir migrate up`, and " +
					"bill this, which charges the refunded amount again. `--tenant` decides for one tenant.",
			},
		},
	},
	resetCounters.Code: {
		general: cause{
			what:   "counters have jumped, and the release of weir that saw it hasn't noted how",
			advice: "Look at the row, and bill the amount only if the tenant's usage has really changed by it.",
		},
		causes: map[string]cause{
			"fell_to_zero": {
				what: "counters fell to almost 0",
				advice: "Billing refunds the fall. If the application has reset the counters, dismiss it: what they had " +
					"right after the reset then stays unbilled. So that weir can tell by " +
					"itself, set `day` or `period_start`, or `rows` to `restarting_counters` or `lifetime_counters`.",
			},
			"left_filter": {
				what:   "counters no longer match `where`",
				advice: "Billing refunds all that they have counted. If that usage is still owed, dismiss it.",
			},
			"entered_filter": {
				what:   "counters began to match `where` when they already had a value",
				advice: "Billing charges that whole value. If it was free or is billed already, dismiss it.",
			},
			"small_fall": {
				what:   "restarting counters fell by less than half",
				advice: "Billing takes the fall for a restart, and charges the new value. If it was a correction, dismiss it.",
			},
			"first_value": {
				what:   "counters got their first value after the settings had changed",
				advice: "Billing charges that value. If a migration has copied it from a billed column, dismiss it.",
			},
			"period_changed": {
				what:   "counters rose while their period changed to one that doesn't follow it",
				advice: "Billing takes that for a restart. If only the period's dates were corrected, dismiss it.",
			},
			"many_fell": {
				what:   "many counters fell at once",
				advice: "If a reset or a data migration has lowered them, dismiss it. Bill it if the amounts are right.",
			},
		},
	},
	untracedRows.Code: {
		general: cause{
			what:   "events have changed, and weir has no record of who was billed how much for them",
			advice: "Billing assumes that today's settings and tenants also held then.",
		},
		causes: map[string]cause{
			"returned": {
				what:   "counters were deleted, and inserted again for the same period with less than half their value",
				advice: "Both values are billed. Billing refunds the earlier one. If they counted from 0 again, dismiss it.",
			},
			"untraced_fall": {
				what:   "counters fell, and weir can't tell in which billing period that usage was billed",
				advice: "Billing refunds the fall. If you refund it by hand, or no refund is due, dismiss it.",
			},
			"too_old":          {what: "events were changed after more than 90 days, when weir had forgotten their cost"},
			"earlier_settings": {what: "events were changed that earlier settings have billed, at a cost that weir can't tell"},
		},
	},
	stoppedRows.Code: {
		needsRepair: true,
		general: cause{
			what:   "new rows have no quantity",
			advice: "Correct the meter's `value` in usage.tables, and a relay offers the rows for billing.",
		},
	},
	changedLevel.Code: {
		general: cause{
			what:   "the value of a recorded level was changed",
			advice: "Billing makes the new value the level from the change on. If only history was corrected, dismiss it.",
		},
	},
}

// overdue explains the reasons that a relay deals with.
var overdue = reason{
	general: cause{
		what:   "no relay has dealt with it for 90 minutes",
		advice: "See that a relay runs, and first settle the table's other usage, for which these changes may wait.",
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
				example = fmt.Sprintf(" (see row `%s`, unbilled since %s UTC)", w.Example, w.ExampleAt.UTC().Format(time.DateTime))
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
		return "Usage is unbilled, since " + strings.Join(clauses, ", and ")
	}
	return "Usage of the table " + b.Source + " is unbilled, since " + strings.Join(clauses, ", and ")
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
		return "ends the warning: rows without a quantity stay unbilled, and weir warns again only if their share rises much further"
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
	if b.Reason == MaxValue {
		return fmt.Sprintf("gives up %s for good: %s will never be %s", units.Plural(rows, "event"), usage.Words(), fate)
	}
	saved := "1 saved row"
	if rows != 1 {
		saved = units.Thousands(fmt.Sprint(rows)) + " saved rows"
	}
	return fmt.Sprintf("discards %s for good: %s will never be %s", saved, usage.Words(), fate)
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
		return fmt.Sprintf("%s To decide only about these rows, run `%s`, with `--dismiss` if they replace.", b.Advice(), command)
	}
	if b.Billable() {
		return fmt.Sprintf("%s `%s` previews the bill. Adding `--dismiss` %s.", b.Advice(), command, b.Loss())
	}
	return fmt.Sprintf("%s Only if nothing more is owed: `%s --dismiss` %s.", b.Advice(), command, b.Loss())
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
	const format = "%s. These rows are all of tenants who don't pay, so nothing is owed."
	if b.AwaitsRepair() {
		p := b.kind().New(b.Advice(), format, b.Why())
		p.Unbilled = false
		return p
	}
	command := b.settleCommand()
	return b.kind().New("No action is needed. `"+command+" --dismiss` removes this note.", format, b.Why()).As(problem.Note)
}
